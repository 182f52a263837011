/// Reads the attribute Patient's Age. The results have DICOM's form, such as 042Y.
package enum PatientAge {
  private static let units: [String: [String]] = [
    "Y": ["y", "yr", "yrs", "yo", "year", "years", "a", "j", "jahre", "ans"],
    "M": ["m", "mo", "mos", "mon", "month", "months"],
    "W": ["w", "wk", "wks", "week", "weeks"],
    "D": ["d", "day", "days"],
  ]
  private static let mostYears = 149

  /// Returns the age that a file states, or else the one that follows from its dates.
  ///
  /// A number without a unit means years, but the dates have priority over it.
  static func of(_ set: DataSet) -> String? {
    let stated = parts(of: set.string(.age) ?? "")
    if let stated, let unit = units.first(where: { $0.value.contains(stated.unit) })?.key {
      return text(stated.number, unit)
    }
    if let birth = CalendarDay(set.string(.birthDate)),
      let study = CalendarDay(set.string(.studyDate)), birth.number <= study.number
    {
      return text(study.years(since: birth), "Y")
    }
    // Anonymisers write 0 and 999 for an unknown age.
    guard let stated, stated.unit.isEmpty, 1...mostYears ~= stated.number else { return nil }
    return text(stated.number, "Y")
  }

  /// Returns the age of a file that spells it in another way than DICOM does, or else nil.
  package static func respelt(in set: DataSet) -> String? {
    guard let stated = set.string(.age), parts(of: stated) != nil, let age = of(set), age != stated
    else { return nil }
    return age
  }

  /// Splits an age into its whole number, and its unit in small letters.
  private static func parts(of text: String) -> (number: Int, unit: String)? {
    let digits = text.utf8.prefix(while: \.isDigit)
    guard let number = Int(String(decoding: digits, as: UTF8.self)), number < 1000 else {
      return nil
    }
    var rest = text.utf8.dropFirst(digits.count)
    if rest.first.map(".,".utf8.contains) == true { rest = rest.dropFirst().drop(while: \.isDigit) }
    let letters = rest.filter { !" .-/".utf8.contains($0) }
    return (number, String(decoding: letters, as: UTF8.self).lowercased())
  }

  private static func text(_ number: Int, _ unit: String) -> String {
    String(1000 + number).dropFirst() + unit
  }
}
