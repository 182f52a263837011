import Dicom

/// A condition on one attribute (PS3.4, section C.2.2.2). Text is compared without regard to case,
/// except for ids and UIDs.
public struct MatchingKey: Sendable {
  /// The attribute, after the sequences that contain it.
  public let path: [DicomTag]
  /// Alternatives. Empty: every value matches.
  public let values: [String]
  /// For dates and times.
  public let range: ClosedRange<String>?

  public var tag: DicomTag { path[path.count - 1] }

  /// Nil if a date or a time is not valid.
  public init?(_ path: [DicomTag], _ texts: [String]) {
    self.path = path
    let vr = path[path.count - 1].vr
    let lists = texts.flatMap { text in
      text.split { $0 == "\\" || $0 == "," && [.ui, .cs].contains(vr) }.map(String.init)
    }
    values = lists.contains { $0.allSatisfy { $0 == "*" } } ? [] : lists
    guard [.da, .tm, .dt].contains(vr), !values.isEmpty else {
      range = nil
      return
    }
    let ends = values[0].split(separator: "-", omittingEmptySubsequences: false).map(String.init)
    let areValid = ends.allSatisfy { end in
      vr == .da
        ? end.isEmpty || end.count == 8 && UInt32(end).map(Self.isDate) == true
        : end.allSatisfy { $0.isASCII && ($0.isNumber || $0 == ".") }
    }
    // The sign ~ sorts after each digit, so "12" includes "1259". Stored values get zeros.
    let (first, last) = (ends[0], ends[ends.count - 1] + "~")
    guard values.count == 1, ends.count <= 2, areValid, first <= last else { return nil }
    range = first...last
  }

  private static func isDate(_ digits: UInt32) -> Bool {
    (1...12).contains(digits / 100 % 100) && (1...31).contains(digits % 100)
  }

  public func matches(_ set: DataSet) -> Bool { values.isEmpty || matches(set, path[...]) }

  private func matches(_ set: DataSet, _ path: ArraySlice<DicomTag>) -> Bool {
    guard path.count == 1 else {
      return set.items(path[path.startIndex]).contains { matches($0, path.dropFirst()) }
    }
    if let range {
      return set.string(tag).map { range.contains($0.filter { $0 != ":" } + "000000") } ?? false
    }
    if [.is, .ds, .us, .ss, .ul, .sl].contains(tag.vr) {
      return set.numbers(tag).contains(where: values.compactMap(Double.init).contains)
    }
    var stated = (set.string(tag) ?? "").split(separator: "\\").map(String.init)
    if tag.vr == .pn { stated += stated.flatMap { $0.split(separator: "=").map(String.init) } }
    let isExact = tag.vr == .ui || tag == .patientID || tag == .accession
    func letters(_ text: String) -> [Character] {
      var letters = Array(isExact ? text : text.lowercased())
      while tag.vr == .pn, letters.last == "^" { letters.removeLast() }
      return letters
    }
    return stated.contains { text in values.contains { Self.matches(letters(text), letters($0)) } }
  }

  /// The wildcard * stands for any letters, and ? for one.
  private static func matches(_ text: [Character], _ pattern: [Character]) -> Bool {
    var (at, step) = (0, 0)
    // The place after the last *, and how much of the text that has taken.
    var retry: (step: Int, at: Int)?
    while at < text.count {
      if step < pattern.count, pattern[step] == "*" {
        step += 1
        retry = (step, at)
      } else if step < pattern.count, pattern[step] == "?" || pattern[step] == text[at] {
        (at, step) = (at + 1, step + 1)
      } else if let last = retry {
        (step, at) = (last.step, last.at + 1)
        retry = (step, at)
      } else {
        return false
      }
    }
    return pattern[step...].allSatisfy { $0 == "*" }
  }
}
