/// The text of a PDF file, in which a row of a table keeps its cells
/// (docs/formats/labels.md#structured-reports-and-pdf-files).
public struct PDFText: Sendable, Equatable {
  public private(set) var text: String
  /// Whether the file shows more than the text, such as a scan or glyphs without Unicode.
  public private(set) var isPartial: Bool
  /// Whether a heading or a watermark calls the file a draft.
  public private(set) var isDraft: Bool

  /// Creates a text without control characters. One above the size limit of a report is cut a few
  /// bytes after that limit.
  package init(text: String, isPartial: Bool = false, isDraft: Bool = false) {
    self.text = text.printable(limit: DicomObject.maximumReportBytes + 8)
    self.isPartial = isPartial
    self.isDraft = isDraft
  }

  /// Arranges the listing that `sfmedir_pdf_text` writes.
  package init(listing: String) {
    var pages: [[PDFPiece]] = []
    var isPartial = false
    for line in listing.utf8.split(separator: 10) {
      if line.elementsEqual("partial".utf8) {
        isPartial = true
      } else if line.elementsEqual("page".utf8) {
        pages.append([])
      } else if !pages.isEmpty, let piece = PDFPiece(listed: line) {
        pages[pages.count - 1].append(piece)
      }
    }
    var lines: [String] = []
    var hasWatermark = false
    for var words in pages {
      if DraftMarks.removeWatermark(from: &words) { hasWatermark = true }
      let all = PDFPiece.phrases(of: words)
      let hasGarbled = all.contains { Self.isGarbled($0.text, besideGarbled: false) }
      let legible = all.filter { !Self.isGarbled($0.text, besideGarbled: hasGarbled) }
      if hasGarbled
        || legible.contains(where: { $0.text.unicodeScalars.contains(where: Self.isLost) })
      {
        isPartial = true
      }
      lines += PDFLayout(legible).lines()
    }
    let scalars = lines.joined(separator: "\n").unicodeScalars.filter { !Self.isLost($0) }
    self.init(
      text: String(String.UnicodeScalarView(scalars)), isPartial: isPartial,
      isDraft: hasWatermark || DraftMarks.areIn(lines))
  }

  /// Whether a character stands for a glyph whose meaning the font does not give.
  private static func isLost(_ scalar: Unicode.Scalar) -> Bool {
    scalar.value == 0xFFFD || (0xE000...0xF8FF).contains(scalar.value)
      || (0x7F...0x9F).contains(scalar.value)
  }

  /// Whether a phrase consists of the numbers of glyphs.
  private static func isGarbled(_ text: String, besideGarbled: Bool) -> Bool {
    let lost = text.unicodeScalars.count(where: isLost)
    let hasSmallLetters = text.utf8.contains { (0x61...0x7A).contains($0) }
    if lost > 0, !hasSmallLetters || 10 * lost >= text.unicodeScalars.count { return true }
    if hasSmallLetters { return false }
    // TrueType's usual order of glyphs turns the small vowels into these capitals.
    let shifted = text.utf8.count { "DHLRX".utf8.contains($0) }
    let vowels = text.utf8.count { "AEIOU".utf8.contains($0) }
    let letters = text.utf8.count { (0x41...0x5D).contains($0) }
    return letters >= (besideGarbled ? 2 : 20) && shifted > 2 * vowels
      && 10 * shifted >= 3 * letters
  }
}

/// The words with which a document says that it is not final.
private enum DraftMarks {
  private static let marks: Set<String> = [
    "draft", "preliminary", "prelim", "provisional", "unverified", "unsigned", "unapproved",
    "entwurf", "vorläufig", "vorläufiger", "vorbefundung", "befundentwurf", "unvidiert",
    "brouillon",
    "provisoire", "préliminaire", "borrador", "preliminar",
  ]
  /// The words that call a document final, and a draft if they are denied.
  private static let finals: Set<String> = [
    "final", "finalized", "finalised", "verified", "signed", "approved", "validated", "freigegeben",
    "vidiert", "validiert", "endgültiger", "validé", "définitif", "validado", "definitivo",
  ]
  private static let denials: Set<String> = ["not", "nicht", "non", "no"]
  /// The other words that such a heading may have.
  private static let companions: Set<String> = [
    "report", "result", "results", "status", "version", "copy", "radiology", "pathology", "this",
    "is", "a", "an", "and", "yet", "only", "for", "clinical", "use", "befund", "bericht", "noch",
    "compte", "rendu", "rapport", "statut", "informe", "estado",
  ]

  /// The letters of each watermark, such as "draft report" or "non validé".
  private static let watermarks: [String] =
    marks.flatMap { mark in ["", "report", "copy", "befund"].map { mark + $0 } }
    + denials.flatMap { denial in finals.map { denial + $0 } }

  /// Whether a line calls the document a draft, and none calls it final.
  static func areIn(_ lines: [String]) -> Bool {
    let statuses = lines.compactMap(status)
    return statuses.contains(.preliminary) && !statuses.contains(.final)
  }

  private static func status(of line: String) -> ReportRecord.Status? {
    // A heading with a colon introduces an earlier version that the document quotes.
    guard line.utf8.count <= 200, line.last != ":" else { return nil }
    // Any explanation may follow, as in "Draft - to be reviewed by a consultant".
    let heading = line.drop { !$0.isLetter }.prefix { !"-–—(|".contains($0) }
    let words = heading.split { !$0.isLetter }.map { $0.lowercased() }
    let lists = [marks, finals, denials, companions]
    guard words.allSatisfy({ word in lists.contains { $0.contains(word) } }) else { return nil }
    let isFinal = words.contains(where: finals.contains)
    if words.contains(where: marks.contains) || isFinal && words.contains(where: denials.contains) {
      return .preliminary
    }
    // "Signed" alone may be the caption of an empty field.
    return isFinal && words.count > 1 ? .final : nil
  }

  /// Removes the large or turned letters of a page if they spell a mark, and returns whether they
  /// do. The letters of a slanted word come one by one, and in any order.
  static func removeWatermark(from words: inout [PDFPiece]) -> Bool {
    let heights = words.filter { $0.isPlaced && $0.text.count > 1 }.map(\.height).sorted()
    let usual = heights.isEmpty ? 0 : heights[(heights.count - 1) / 2]
    let tests: [(PDFPiece) -> Bool] = [
      { $0.height > 2 * usual }, { !$0.isPlaced }, { !$0.isPlaced || $0.height > 2 * usual },
      { !$0.isPlaced && $0.text.count <= 3 },
    ]
    for isStray in tests {
      let letters = words.filter(isStray).flatMap { $0.text.lowercased() }.filter(\.isLetter)
      guard !letters.isEmpty, letters.count <= 400 else { continue }
      let sorted = letters.sorted()
      for mark in watermarks
      where sorted.count.isMultiple(of: mark.count)
        && sorted == String(repeating: mark, count: sorted.count / mark.count).sorted()
      {
        words.removeAll(where: isStray)
        return true
      }
    }
    return false
  }
}
