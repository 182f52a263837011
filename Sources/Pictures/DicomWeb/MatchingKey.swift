import Dicom

/// The error that a matching key of a DICOM query is invalid. Its description contains no value of
/// the request.
public struct InvalidKey: Error, Equatable, CustomStringConvertible {
  public let description: String

  public init(_ tag: DicomTag, _ rule: String) { description = "\(tag) \(rule)" }
}

/// A condition of a DICOM query on one attribute (PS3.4, section C.2.2.2). Only the names of people
/// are compared without regard to case.
public struct MatchingKey: Sendable {
  /// The tags of the sequences that contain the attribute, outermost first, and then its own tag.
  public private(set) var path: [DicomTag]
  /// The values that a DICOM query asks for in this attribute; the attribute must match one of
  /// them. If there are none, every data set matches.
  public private(set) var values: [String]
  /// The first and the last date or time that a DICOM query accepts for this attribute, as digits;
  /// nil unless the condition is on dates or times. An open end of a range is empty. A query for a
  /// single date or time sets both.
  public private(set) var ends: (first: String, last: String)?
  /// The attribute whose digits follow those of this date.
  private var time: DicomTag?

  /// A further rule by which a person's name matches, such as the family name alone.
  public var acceptsName: (@Sendable (String) -> Bool)?

  public var tag: DicomTag { path[path.count - 1] }
  public private(set) var hasWildcard = false
  /// Whether the range can have a value.
  var isOrdered: Bool { ends.map { $0.first <= $0.last + "~" } ?? true }

  private static let numeric: [ValueRepresentation] = [.is, .ds, .us, .ss, .ul, .sl]
  /// The types in which a backslash is a letter, and no separator.
  private static let unsplit: [ValueRepresentation] = [.lt, .st, .ut, .ur]

  public init(_ path: [DicomTag], _ texts: [String]) throws(InvalidKey) {
    self.path = path
    let vr = path[path.count - 1].vr
    let isList = [.ui, .cs].contains(vr)
    let all = texts.flatMap { Self.values(in: isList ? $0.replacing(",", with: "\\") : $0, vr) }
    values = all.contains { $0.allSatisfy { $0 == "*" } } ? [] : all
    guard let value = values.first else { return }
    hasWildcard = values.contains { $0.contains { $0 == "*" || $0 == "?" } }
    // The number of a private attribute means nothing without its creator.
    guard path.allSatisfy({ $0.group % 2 == 0 }) else { throw InvalidKey(tag, "is private") }
    guard isList || values.count == 1 else { throw InvalidKey(tag, "takes one value") }
    if [.da, .tm, .dt].contains(vr) {
      let parts = value.split(separator: "-", omittingEmptySubsequences: false)
      guard parts.count <= 2, parts.allSatisfy({ $0.isEmpty || Self.isValid($0, vr) }) else {
        throw InvalidKey(
          tag, "must be like " + (vr == .tm ? "0830 or 08-1730" : "20260131 or 20260101-20260331"))
      }
      ends = (
        String(parts[0].filter(\.isNumber)), String(parts[parts.count - 1].filter(\.isNumber))
      )
    } else if Self.numeric.contains(vr) {
      guard Double(value)?.isFinite == true else { throw InvalidKey(tag, "must be a number") }
    } else if !vr.isText {
      throw InvalidKey(tag, "cannot be matched")
    } else if [.ui, .as].contains(vr), hasWildcard {
      throw InvalidKey(tag, "takes no wildcard")
    }
  }

  private static func values(in text: String, _ vr: ValueRepresentation) -> [String] {
    let parts = Array(text.utf8).split { $0 == 0x5C && !unsplit.contains(vr) }
    return parts.map { String(decoding: $0.unpadded, as: UTF8.self) }.filter { !$0.isEmpty }
  }

  private static func isValid(_ text: Substring, _ vr: ValueRepresentation) -> Bool {
    // Century, year, month, day, hour, minute and second.
    let limits = [0...99, 0...99, 1...12, 1...31, 0...23, 0...59, 0...60].dropFirst(
      vr == .tm ? 4 : 0)
    let parts = text.utf8.split(separator: 0x2E, omittingEmptySubsequences: false)
    let digits = parts[0].map { Int($0) - 0x30 }
    guard parts.joined().allSatisfy({ $0 &- 0x30 < 10 }), digits.count % 2 == 0,
      vr == .da ? digits.count == 8 : digits.count <= 2 * limits.count,
      parts.count == 1
        || parts.count == 2 && digits.count == 2 * limits.count && parts[1].count <= 6
    else { return false }
    // Clients write any year for an open end, but `CalendarDay` knows only recent ones.
    if vr != .tm, digits.count >= 8, let year = Int(text.prefix(4)) {
      let same = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) ? "2000" : "2001"
      guard CalendarDay(same + text.dropFirst(4).prefix(4)) != nil else { return false }
    }
    return zip(stride(from: 0, to: digits.count, by: 2), limits).allSatisfy {
      $1.contains(10 * digits[$0] + digits[$0 + 1])
    }
  }

  /// Makes one interval of this range of dates and a range of times of the same form (C.2.2.2.5).
  /// The other key then matches all.
  mutating func absorb(_ other: inout MatchingKey) {
    guard let days = ends, let hours = other.ends, values[0].contains("-"),
      other.values[0].contains("-"),
      days.first.isEmpty == hours.first.isEmpty, days.last.isEmpty == hours.last.isEmpty
    else { return }
    ends = (days.first + hours.first, days.last + hours.last)
    time = other.tag
    other.values = []
    other.ends = nil
  }

  /// The same condition for an item of its outermost sequence.
  var inner: MatchingKey {
    var key = self
    key.path.removeFirst()
    return key
  }

  /// Whether a data set meets the condition.
  ///
  /// - Parameter set: the data set or item that has the attribute itself.
  func matches(_ set: DataSet) -> Bool {
    if let ends {
      guard let stated = set.string(tag) else { return false }
      // An offset from UTC is ignored.
      let local = stated.prefix { tag.vr != .dt || $0 != "+" && $0 != "-" }
      let digits = (String(local) + (time.flatMap(set.string) ?? "")).filter(\.isNumber)
      // The sign ~ sorts after each digit, so "12" includes "1259".
      return ends.first <= digits + "000000000000" && digits <= ends.last + "~"
    }
    if Self.numeric.contains(tag.vr) {
      return set.numbers(tag).contains { $0 == Double(values[0]) }
    }
    var stated = Self.values(in: set.string(tag) ?? "", tag.vr)
    guard tag.vr == .pn else {
      if !hasWildcard { return stated.contains(where: values.contains) }
      return stated.contains { text in values.contains { Self.matches(Array(text), Array($0)) } }
    }
    if let acceptsName, stated.contains(where: acceptsName) { return true }
    stated += stated.flatMap { $0.split(separator: "=").map(String.init) }
    func letters(_ text: String) -> [Character] {
      text.lowercased().reversed().drop { $0 == "^" || $0 == "=" }.reversed()
    }
    let pattern = letters(values[0])
    // A name may omit its empty last components.
    return stated.map(letters).contains { name in
      Self.matches(name, pattern)
        || pattern.suffix(2) == ["^", "*"] && Self.matches(name + "^^^^", pattern)
    }
  }

  /// Whether a text matches a pattern, in which * stands for any letters, and ? for one.
  private static func matches(_ text: [Character], _ pattern: [Character]) -> Bool {
    var at = 0
    var step = 0
    // The place after the last *, and how much of the text that has taken.
    var retry: (step: Int, at: Int)?
    while at < text.count {
      if step < pattern.count, pattern[step] == "*" {
        step += 1
        retry = (step, at)
      } else if step < pattern.count, pattern[step] == "?" || pattern[step] == text[at] {
        at = at + 1
        step = step + 1
      } else if let last = retry {
        step = last.step
        at = last.at + 1
        retry = (step, at)
      } else {
        return false
      }
    }
    return pattern[step...].allSatisfy { $0 == "*" }
  }
}

extension [MatchingKey] {
  /// Checks the ranges of dates and times in these conditions of a DICOM query, and returns the
  /// conditions. Throws if a range ends before it begins.
  ///
  /// - Parameter joinsTimes: whether to merge a range of dates with the range of the corresponding
  ///   time attribute, such as Study Date and Study Time, into one interval from the first date and
  ///   time to the last. The condition on the time then matches everything. Two ranges are merged
  ///   only if they are open at the same ends.
  public func checked(joinsTimes: Bool) throws(InvalidKey) -> [MatchingKey] {
    var keys = self
    for date in indices where joinsTimes && keys[date].tag.vr == .da {
      // Most times follow their dates. Those of study, series and acquisition come 16 later.
      let number = keys[date].tag.number
      let step: UInt32 = number & ~0xF == 0x0008_0020 ? 0x10 : keys[date].tag == .birthDate ? 2 : 1
      let path = keys[date].path.dropLast() + [DicomTag(number: number &+ step, .tm)]
      guard let time = firstIndex(where: { $0.path[...] == path && $0.tag.vr == .tm }) else {
        continue
      }
      var hours = keys[time]
      keys[date].absorb(&hours)
      keys[time] = hours
    }
    if let key = keys.first(where: { !$0.isOrdered }) {
      throw InvalidKey(key.tag, "has a range that ends before it begins")
    }
    return keys
  }

  /// Returns those conditions of a DICOM query whose attributes lie inside the given sequence
  /// attribute. Their paths lose the sequence's tag, so that they can be matched against its items.
  public func within(_ sequence: DicomTag) -> [MatchingKey] {
    filter { $0.path.count > 1 && $0.path[0] == sequence }.map(\.inner)
  }

  /// Whether a data set meets all these matching keys. All keys in one sequence must match the same
  /// item (PS3.4, C.2.2.2.6).
  public func match(_ set: DataSet) -> Bool {
    let stated = filter { !$0.values.isEmpty }
    return stated.allSatisfy { $0.path.count > 1 || $0.matches(set) }
      && Set(stated.filter { $0.path.count > 1 }.map(\.path[0])).allSatisfy {
        set.items($0).contains(where: within($0).match)
      }
  }
}
