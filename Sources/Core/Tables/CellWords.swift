/// The words with which people and their programs fill cells (docs/formats/tables.md#cells).
public enum CellWords {
  private static let missing: Set = [
    "na", "n/a", "n.a.", "#n/a", "#na", "<na>", "nan", "nat", "null", "\\n", "missing", "?", ".",
    "-", "--", "–", "—", "k.a.", "k. a.", "#nv",
  ]
  private static let errors: Set = [
    "#ref!", "#value!", "#div/0!", "#name?", "#num!", "#null!", "#spill!", "#calc!", "#error!",
    "#bezug!", "#wert!", "#zahl!",
  ]
  private static let yes = ["yes", "y", "true", "ja", "j", "wahr", "oui", "vrai", "si", "sí"]
  private static let no = ["no", "n", "false", "nein", "falsch", "non", "faux"]

  /// Whether a cell says that its value is missing. "none" and "unknown" are values.
  public static func isMissing(_ cell: String) -> Bool {
    // Python writes None.
    cell == "None" || cell.utf8.count <= 8 && missing.contains(cell.lowercased())
  }

  /// Whether a cell has the error of a formula, or the marks of a column that was too narrow.
  public static func isError(_ cell: String) -> Bool {
    cell.hasPrefix("#")
      && (errors.contains(cell.lowercased()) || cell.count > 3 && cell.allSatisfy { $0 == "#" })
  }

  /// Reads the answer to a question. Returns nil unless it is a clear yes or no.
  public static func isYes(_ cell: String) -> Bool? {
    let word = cell.lowercased()
    if (yes + ["t", "1", "1.0", "x"]).contains(word) { return true }
    return (no + ["f", "0", "0.0"]).contains(word) || isMissing(cell) ? false : nil
  }

  /// Returns the spellings that tables have for the same value, such as "true" for "yes", and
  /// "4.0" for "4". The value itself is among them.
  public static func spellings(of value: String) -> [String] {
    if let words = [yes, no].first(where: { $0.contains(value.lowercased()) }) { return words }
    let parts = value.split(omittingEmptySubsequences: false) { $0 == "." || $0 == "," }
    // "1,000" may be a thousand.
    guard parts.count <= 2, parts.allSatisfy({ Int($0) != nil }),
      parts.last?.count != 3 || parts.count == 1
    else { return [value] }
    let fraction = parts.count == 2 ? parts[1] : "0"
    let whole = fraction == "0" ? [String(parts[0])] : []
    return whole + [".", ","].map { "\(parts[0])\($0)\(fraction)" }
  }
}
