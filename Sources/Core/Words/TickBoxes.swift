/// Leaves of a form's options only the ticked ones, so that "Effusion ☐ yes ☒ no" reads as
/// "Effusion: no" (docs/formats/word-lists.md#questions-and-rows).
struct TickBoxes {
  /// The text, in which each remaining word has its former offset.
  private(set) var bytes: [UInt8]

  private struct Option {
    let box: Range<Int>
    let isTicked: Bool
    var words: ArraySlice<Range<Int>> = []
    /// Whether the name of another field stands before the option.
    var beginsField = false

    var span: Range<Int> { (words.first?.lowerBound ?? 0)..<(words.last?.upperBound ?? 0) }
  }

  /// The size of each kind of box.
  private static let boxBytes = 3
  private static let boxes: [[UInt8]: Bool] = [
    Array("☐".utf8): false, Array("[ ]".utf8): false, Array("☒".utf8): true,
    Array("☑".utf8): true, Array("[x]".utf8): true, Array("[X]".utf8): true,
  ]
  private static let answers: Set<[String]> = {
    let sections: [WordLists.Section] = [
      .answersYes, .answersNo, .answersNeither, .deniesAtTheEnd, .deniesPreceding,
    ]
    let entries = WordLists.builtIn.languages.flatMap(\.entries)
    return Set(entries.filter { sections.contains($0.section) }.map(\.words))
  }()

  init(_ text: [UInt8]) {
    bytes = text
    var row: [Option] = []
    var rowRange = 0..<0
    var isOption = false
    for line in text.split(separator: 10) {
      let own = Self.options(in: line)
      for option in own where option.isTicked { write("[#]", at: option.box.lowerBound) }
      // Options may stand below each other.
      let isListed = isOption && own.first?.box.lowerBound == line.startIndex
      isOption = own.count == 1 && (isListed || isAnswer(words(in: line.indices)[...]))
      if !isOption {
        resolve(row, in: rowRange)
        row = []
        rowRange = line.indices
      }
      row += own
      rowRange = rowRange.lowerBound..<line.endIndex
    }
    resolve(row, in: rowRange)
  }

  private static func options(in line: ArraySlice<UInt8>) -> [Option] {
    line.indices.dropLast(boxBytes - 1).compactMap { at in
      guard line[at] == 0xE2 || line[at] == UInt8(ascii: "[") else { return nil }
      let box = at..<at + boxBytes
      return boxes[Array(line[box])].map { Option(box: box, isTicked: $0) }
    }
  }

  private func text(_ range: Range<Int>) -> String { String(decoding: bytes[range], as: UTF8.self) }

  private func words(in range: Range<Int>) -> [Range<Int>] {
    let start = range.lowerBound
    return Word.all(in: text(range)).map { word -> Range<Int> in
      (start + word.range.lowerBound)..<(start + word.range.upperBound)
    }
  }

  private func isAnswer(_ words: ArraySlice<Range<Int>>) -> Bool {
    words.count <= 2 && Self.answers.contains(words.flatMap { Word.all(in: text($0)) }.map(\.text))
  }

  private mutating func resolve(_ boxes: [Option], in row: Range<Int>) {
    guard let last = boxes.last else { return }
    let isBoxFirst = !words(in: last.box.upperBound..<row.upperBound).isEmpty
    let options = isBoxFirst ? following(boxes, in: row) : preceding(boxes, in: row)
    // `Answers` reads a lone box beside a finding.
    guard options.count > 1 || isAnswer(options[0].words) else { return }
    let starts = options.indices.filter { $0 == 0 || options[$0].beginsField }
    for (start, end) in zip(starts, starts.dropFirst() + [options.count]) {
      keepTicked(options[start..<end], in: row)
    }
  }

  /// Gives each box the words after it.
  private func following(_ boxes: [Option], in row: Range<Int>) -> [Option] {
    var options = boxes
    for index in options.indices {
      let isLast = index + 1 == options.count
      let end = isLast ? row.upperBound : options[index + 1].box.lowerBound
      let rest = bytes[options[index].box.upperBound..<end]
      let all = words(in: rest.indices)
      let stop = rest.indices.first { ".;".utf8.contains(rest[$0]) && !isInNumber($0) } ?? end
      var own = all.prefix { $0.lowerBound < stop }
      // "☒ no Effusion ☐ yes".
      if !isLast, !isAnswer(own), own.count > 1, isAnswer(own.prefix(1)),
        text(own[1]).first?.isUppercase == true || rest.contains(UInt8(ascii: ":"))
      {
        own = own.prefix(1)
      }
      options[index].words = own
      if !isLast { options[index + 1].beginsField = own.count < all.count }
    }
    return options
  }

  private func isInNumber(_ at: Int) -> Bool {
    at + 1 < bytes.count && (0x30...0x39).contains(bytes[at + 1])
  }

  /// Gives each box the words before it.
  private func preceding(_ boxes: [Option], in row: Range<Int>) -> [Option] {
    var options = boxes
    for index in options.indices {
      let start = index == 0 ? row.lowerBound : options[index - 1].box.upperBound
      let rest = bytes[start..<options[index].box.lowerBound]
      let all = words(in: rest.indices)
      let colon = rest.lastIndex(of: UInt8(ascii: ":")) ?? start
      let answer = [all.suffix(2), all.suffix(1)].first(where: isAnswer)
      options[index].words = answer ?? all.drop { $0.lowerBound < colon }
      options[index].beginsField = options[index].words.count < all.count
    }
    return options
  }

  /// Blanks the boxes and the other options of one field, and puts a colon after its name.
  private mutating func keepTicked(_ field: ArraySlice<Option>, in row: Range<Int>) {
    guard let first = field.first, let last = field.last else { return }
    let start = min(first.box.lowerBound, first.words.first?.lowerBound ?? .max)
    let end = max(last.box.upperBound, last.words.last?.upperBound ?? 0)
    // A box without words is one of a table, whose columns say what it means.
    let hasWords = field.allSatisfy { !$0.words.isEmpty }
    let isOpen =
      !hasWords || field.allSatisfy { !$0.isTicked } && field.contains { isAnswer($0.words) }
    let former = Array(bytes[start..<end])
    let blanked = hasWords ? start..<end : first.box.lowerBound..<end
    for at in blanked { bytes[at] = 0x20 }
    for option in field where option.isTicked && !isOpen {
      for at in option.span { bytes[at] = former[at - start] }
    }
    if isOpen { write("n/a", at: last.box.lowerBound) }
    let before = blanked.lowerBound - 1
    if before > row.lowerBound, bytes[before] <= 0x20 { write(":", at: before) }
    if end < row.upperBound, bytes[end] == 0x20 { write("|", at: end) }
  }

  private mutating func write(_ text: String, at start: Int) {
    bytes.replaceSubrange(start..<start + text.utf8.count, with: text.utf8)
  }
}
