import Base

/// The lines of a recovery key in a text that a person has typed
/// (docs/formats/journal.md#the-sheet).
///
/// The check of a line covers its number. So the digits alone say which line they are, and numbers,
/// line ends and other text do not matter.
final class SheetLines {
  /// A run of letters and digits.
  private struct Word {
    /// The places of its characters in `values`.
    var places: Range<Int>
    /// The number of line ends and line numbers before it.
    let stretch: Int
    /// The line number with which its stretch begins, such as 3 for "3:".
    let label: Int?
  }

  static let count = 6
  static let bytesInLine = 6
  private static let digitsInLine = 16
  private static let digitsInGroup = 4
  /// The value of a letter that is no digit.
  private static let unreadable: UInt8 = 16

  /// The value of each letter and digit of the text.
  private var values: [UInt8] = []
  private var words: [Word] = []
  /// The places of the digits of each line whose check is right, by the line's number.
  private var found: [Int: Range<Int>] = [:]

  init(_ file: [UInt8]) {
    var text = SecretText.utf8(of: file)
    defer { zero(&text) }
    split(text)
    findLines()
  }

  deinit { zero(&values) }

  /// CRC-16/XMODEM of the line's number and bytes. It finds each error within four adjacent digits.
  static func check(_ line: Int, _ bytes: some Sequence<UInt8>) -> UInt16 {
    bytes.reduce(add(UInt8(line), to: 0)) { add($1 & 15, to: add($1 >> 4, to: $0)) }
  }

  /// Continues a check with one hexadecimal digit.
  private static func add(_ digit: UInt8, to check: UInt16) -> UInt16 {
    check &<< 4 ^ (check &>> 12 ^ UInt16(digit)) &* 0x1021
  }

  /// Returns the bytes of all lines. The caller erases them.
  func bytes(of sheet: String) throws(RecoveryKey.Failure) -> [UInt8] {
    if let line = (1...Self.count).first(where: { found[$0] == nil }) {
      throw mistake(in: line, of: sheet)
    }
    var bytes: [UInt8] = []
    bytes.reserveCapacity(Self.count * Self.bytesInLine)
    for (_, places) in found.sorted(by: { $0.key < $1.key }) {
      for place in stride(from: places.lowerBound, to: places.upperBound - 4, by: 2) {
        bytes.append(values[place] << 4 | values[place + 1])
      }
    }
    return bytes
  }

  /// The number of lines that the text has, including mistyped ones.
  var typedCount: Int {
    let mistyped = attempts(among: unusedWords).map { attempt in
      (attempt.reduce(Self.digitsInLine / 2) { $0 + $1.places.count }) / Self.digitsInLine
    }
    return mistyped.reduce(found.count, +)
  }

  /// Whether a person who types this text has reached the end of the sheet.
  var isFinished: Bool {
    guard found[Self.count] != nil else { return hasMistypedLastLine }
    // The lines may come in another order.
    return found[1] != nil || mistake(in: 1, of: "") != .missingLine(1, sheet: "")
  }

  private var hasMistypedLastLine: Bool {
    if labelledAttempt(at: Self.count) != nil { return true }
    // A person may type a line again, so the count alone does not show the end.
    guard typedCount >= Self.count, let last = attempts(among: unusedWords).last?.last else {
      return false
    }
    return last.label == nil && found.values.allSatisfy { $0.upperBound < last.places.upperBound }
  }

  // MARK: Words

  private func split(_ text: [UInt8]) {
    // A reallocation would leave a copy of the key in memory.
    values.reserveCapacity(text.count)
    var start = 0
    var stretch = 0
    var label: Int?
    func take(_ character: UInt32) {
      if let value = Self.value(of: character) { return values.append(value) }
      let places = start..<values.count
      start = values.count
      let isNumberSign = [":", ".", ")", "]", "="].contains(Unicode.Scalar(character) ?? " ")
      if isNumberSign, places.count == 1, 1...Self.count ~= Int(values[places.lowerBound]) {
        label = Int(values[places.lowerBound])
        stretch += 1
        return
      }
      words += pieces(of: places).map { Word(places: $0, stretch: stretch, label: label) }
      guard character == 10 || character == 13 else { return }
      label = nil
      stretch += 1
    }
    _ = transcode(text.makeIterator(), from: UTF8.self, to: UTF32.self, stoppingOnError: false) {
      if $0 != 0 { take($0) }
    }
    take(10)
  }

  /// Cuts a word that has several lines, each with or without its number.
  private func pieces(of word: Range<Int>) -> [Range<Int>] {
    let hasNumbers = word.count.isMultiple(of: Self.digitsInLine + 1)
    let size = Self.digitsInLine + (hasNumbers ? 1 : 0)
    return stride(from: word.lowerBound, to: word.upperBound, by: size).map {
      $0..<min($0 + size, word.upperBound)
    }
  }

  /// The characters that look like each digit. Some are Greek or Cyrillic.
  private static let lookAlikes: [UInt8: String] = [
    0: "OQØΟО", 1: "ILΙІ", 2: "ZΖ", 3: "З", 5: "S", 6: "G",
    10: "ΑА", 11: "ΒВ", 12: "С", 14: "ΕЕ",
  ]

  private static let digitValues: [UInt32: UInt8] = {
    var table: [UInt32: UInt8] = [:]
    for value in UInt8(0)..<16 {
      let characters = String(value, radix: 16, uppercase: true) + (lookAlikes[value] ?? "")
      for one in (characters + characters.lowercased()).unicodeScalars { table[one.value] = value }
    }
    return table
  }()

  /// Returns the value of a digit, ``unreadable`` for another letter, and nil for a separator.
  private static func value(of character: UInt32) -> UInt8? {
    // East Asian keyboards write ASCII in full width.
    let plain = 0xFF01...0xFF5E ~= character ? character - 0xFEE0 : character
    if let value = digitValues[plain] { return value }
    return Unicode.Scalar(plain)?.properties.isAlphabetic == true ? unreadable : nil
  }

  // MARK: Right lines

  /// Returns the places of each series of adjacent words that has one of these lengths.
  private static func runs(of words: [Word], lengths: ClosedRange<Int>) -> [Range<Int>] {
    var runs: [Range<Int>] = []
    for first in words.indices {
      var run = words[first].places.prefix(0)
      for word in words[first...] {
        guard word.places.lowerBound == run.upperBound else { break }
        run = run.lowerBound..<word.places.upperBound
        if run.count > lengths.upperBound { break }
        if lengths.contains(run.count) { runs.append(run) }
      }
    }
    return runs
  }

  private static func isRight(_ digits: ArraySlice<UInt8>, line: Int) -> Bool {
    guard digits.count == digitsInLine else { return false }
    var check = add(UInt8(line), to: 0)
    var place = digits.startIndex
    while place < digits.endIndex {
      if digits[place] == unreadable { return false }
      check = add(digits[place], to: check)
      place += 1
    }
    // A CRC over a message and its own check is zero.
    return check == 0
  }

  /// Returns the places, also without a line number that no blank separates from the digits.
  private func readings(of run: Range<Int>, line: Int) -> [Range<Int>] {
    guard run.count > Self.digitsInLine else { return [run] }
    return [run] + (values[run.lowerBound] == line ? [run.dropFirst()] : [])
      + (values[run.upperBound - 1] == line + 1 ? [run.dropLast()] : [])
  }

  private func findLines() {
    var matches: [(line: Int, places: Range<Int>)] = []
    for run in Self.runs(of: words, lengths: Self.digitsInLine...Self.digitsInLine + 1) {
      for line in 1...Self.count {
        for places in readings(of: run, line: line) where Self.isRight(values[places], line: line) {
          matches.append((line, places))
        }
      }
    }
    // Parts of two lines pass a check by chance in one of 65,536 cases. They overlap both lines.
    let overlaps = matches.map { one in
      Set(matches.filter { $0.places.overlaps(one.places) }.map(\.places)).count
    }
    for at in matches.indices.sorted(by: { (overlaps[$0], $1) < (overlaps[$1], $0) }) {
      let match = matches[at]
      guard found[match.line] == nil, !found.values.contains(where: match.places.overlaps) else {
        continue
      }
      found[match.line] = match.places
    }
  }

  // MARK: Mistyped lines

  private var unusedWords: [Word] {
    words.filter { !found.values.contains(where: $0.places.overlaps) }
  }

  /// Returns the series of adjacent words that look like a line of the key, and not like prose.
  private func attempts(among words: [Word]) -> [[Word]] {
    var all: [[Word]] = []
    for word in words {
      let own = values[word.places]
      guard 4 * own.count(where: { $0 == Self.unreadable }) <= own.count else { continue }
      if let last = all.last?.last, last.stretch == word.stretch,
        last.places.upperBound == word.places.lowerBound
      {
        all[all.count - 1].append(word)
      } else {
        all.append([word])
      }
    }
    return all.filter { $0.reduce(0) { $0 + $1.places.count } >= 3 * Self.digitsInGroup }
  }

  private func labelledAttempt(at line: Int) -> [Word]? {
    let labelled = words.filter { $0.label == line }
    let stretches = Dictionary(grouping: labelled, by: \.stretch).sorted { $0.key < $1.key }
    return stretches.map(\.value).last { stretch in
      let own = stretch.lazy.flatMap { self.values[$0.places] }
      return own.count > 0 && 4 * own.count(where: { $0 == Self.unreadable }) <= own.count
    }
  }

  /// Returns what is wrong with this line, which is the first one without a right check.
  private func mistake(in line: Int, of sheet: String) -> RecoveryKey.Failure {
    let start = found[line - 1]?.upperBound ?? 0
    let end = found.filter { $0.key > line }.map(\.value.lowerBound).filter { $0 >= start }.min()
    let between = unusedWords.filter {
      $0.label ?? 0 <= line && (start..<(end ?? values.count)).contains($0.places.lowerBound)
    }
    var typed = Array(attempts(among: between).prefix(Self.count))
    if let labelled = labelledAttempt(at: line),
      !typed.contains(where: { $0.map(\.places) == labelled.map(\.places) })
    {
      typed.append(labelled)
    }
    for words in typed {
      guard let group = wrongGroup(in: words, line: line) else { continue }
      return .mistypedLine(line, group: group, sheet: sheet)
    }
    // Between two right lines, any digits were meant as the line.
    let digits = between.reduce(0) { $0 + values[$1.places].count { $0 != Self.unreadable } }
    let isTyped = !typed.isEmpty || line > 1 && end != nil && digits >= 2 * Self.digitsInGroup
    return isTyped
      ? .mistypedLine(line, group: nil, sheet: sheet) : .missingLine(line, sheet: sheet)
  }

  /// Returns the group in which one wrong, missing, extra or swapped digit explains a wrong check.
  /// Returns nil if no group does, or several do.
  private func wrongGroup(in typed: [Word], line: Int) -> Int? {
    var groups: Set<Int> = []
    var trial: [UInt8] = []
    trial.reserveCapacity(2 * Self.digitsInLine)
    defer { zero(&trial) }
    let lengths = Self.digitsInLine - 1...Self.digitsInLine + 1
    let runs = Self.runs(of: typed, lengths: lengths).prefix(Self.digitsInLine)
    for run in runs.flatMap({ readings(of: $0, line: line) }) {
      let digits = values[run]
      func test(_ places: Int..., change: (inout [UInt8]) -> Void) {
        trial.removeAll(keepingCapacity: true)
        trial.append(contentsOf: digits)
        change(&trial)
        guard Self.isRight(trial[...], line: line) else { return }
        groups.formUnion(places.map { min($0, Self.digitsInLine - 1) / Self.digitsInGroup + 1 })
      }
      for place in 0..<max(run.count, Self.digitsInLine) {
        switch run.count - Self.digitsInLine {
        case 1: test(place) { $0.remove(at: place) }
        case -1: for digit in UInt8(0)..<16 { test(place) { $0.insert(digit, at: place) } }
        default:
          for digit in UInt8(0)..<16 { test(place) { $0[place] = digit } }
          if place > 0 { test(place - 1, place) { $0.swapAt(place - 1, place) } }
        }
      }
    }
    return groups.count == 1 ? groups.first : nil
  }
}
