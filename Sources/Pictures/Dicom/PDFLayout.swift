/// A word or a phrase on a page of a PDF file. Its edges are in tenths of points.
struct PDFPiece {
  var text: String
  var left = 0
  var top = 0
  var right = 0
  var bottom = 0

  /// The bullets of the fonts Symbol and Wingdings, which have no Unicode.
  private static let bullets: Set<String> = ["\u{F0B7}", "\u{F0A7}", "\u{F0D8}", "\u{F02D}"]

  var height: Int { bottom - top }
  var middle: Int { (top + bottom) / 2 }
  /// Whether the piece is upright, and so can belong to a row.
  var isPlaced: Bool { height > 0 }
  var wordCount: Int { text.utf8.count { $0 == 0x20 } + 1 }

  /// Parses a line `word` or `line` of a listing.
  init?(listed line: Substring.UTF8View) {
    let count = line.starts(with: "word ".utf8) ? 5 : 1
    let fields = line.split(separator: 0x20, maxSplits: count)
      .map { String(decoding: $0, as: UTF8.self) }
    guard fields.count == count + 1 else { return nil }
    text = Self.bullets.contains(fields[count]) ? "•" : fields[count]
    let edges = fields[1..<count].compactMap { Int32($0) }.map { Int($0) }
    guard edges.count == 4 else { return }
    left = edges[0]
    top = edges[1]
    right = edges[2]
    bottom = edges[3]
  }

  func isLevel(with other: PDFPiece) -> Bool {
    isPlaced && other.isPlaced && 3 * abs(middle - other.middle) <= min(height, other.height)
  }

  func sharesColumn(with other: PDFPiece) -> Bool { left < other.right && other.left < right }

  /// Joins the lines of a cell if another cell of one line stands beside its middle. Browsers
  /// centre the cells of a row like that.
  static func joiningCentredCells(_ phrases: [PDFPiece]) -> [PDFPiece] {
    var blocks: [[Int]] = []
    var lowest: [Int: Int] = [:]
    let placed = phrases.indices.filter { phrases[$0].isPlaced }
    for at in placed.sorted(by: { (phrases[$0].top, $0) < (phrases[$1].top, $1) }) {
      let column = phrases[at].left / PDFLayout.slack
      if let block = lowest[column], let upper = blocks[block].last.map({ phrases[$0] }),
        20 * (phrases[at].top - upper.top) <= 23 * upper.height
      {
        blocks[block].append(at)
      } else {
        lowest[column] = blocks.count
        blocks.append([at])
      }
    }
    let middles = Set(blocks.filter { $0.count == 1 }.map { phrases[$0[0]].middle })
    var joined: [PDFPiece?] = phrases
    for block in blocks where (2...8).contains(block.count) {
      let lines = block.map { phrases[$0] }
      var cell = lines[0]
      let shift = (lines[lines.count - 1].middle - cell.middle) / 2
      // Three lines may be three rows, of which only the second has another cell.
      let isWrapped = zip(lines, lines.dropFirst()).allSatisfy {
        $0.wordCount >= 8 || $1.text.first?.isLowercase == true
      }
      guard isWrapped || lines.count.isMultiple(of: 2),
        (-8...8).contains(where: { middles.contains(cell.middle + shift + $0) })
      else { continue }
      for line in lines.dropFirst() {
        cell.text += (cell.text.last == "-" ? "\n" : " ") + line.text
        cell.right = max(cell.right, line.right)
      }
      cell.top += shift
      cell.bottom += shift
      for at in block { joined[at] = nil }
      joined[block[0]] = cell
    }
    return joined.compactMap { $0 }
  }

  /// Joins the words that follow each other closely in one line.
  static func phrases(of words: [PDFPiece]) -> [PDFPiece] {
    var phrases: [PDFPiece] = []
    for word in words {
      guard let at = phrases.indices.last, phrases[at].isPlaced, word.isPlaced,
        word.top < phrases[at].bottom, phrases[at].top < word.bottom, word.left > phrases[at].left,
        2 * (word.left - phrases[at].right) <= 3 * phrases[at].height
      else {
        phrases.append(word)
        continue
      }
      // A change of the font divides a word without a gap.
      let isJoined = 20 * (word.left - phrases[at].right) < word.height
      phrases[at].text += isJoined ? word.text : " " + word.text
      phrases[at].right = word.right
    }
    return phrases
  }
}

/// The lines of one page, one column after the other. Only the cells of a table's row are brought
/// together.
struct PDFLayout {
  private let phrases: [PDFPiece]
  /// The phrases on each level of the page, from the top and from the left.
  private var levels: [[Int]] = []
  /// For each phrase, the one directly above it with the same left edge.
  private var above: [Int: Int] = [:]

  /// The distance within which two left edges are the same.
  static let slack = 20
  private static let ticks: Set<String> = ["x", "X", "×", "✓", "✔", "✗", "☒", "☑"]

  init(_ listed: [PDFPiece]) {
    let phrases = PDFPiece.joiningCentredCells(listed)
    self.phrases = phrases
    var lowest: [Int: Int] = [:]
    let placed = phrases.indices.filter { phrases[$0].isPlaced }
    for at in placed.sorted(by: { (phrases[$0].middle, $0) < (phrases[$1].middle, $1) }) {
      let phrase = phrases[at]
      if let first = levels.last?.first, phrases[first].isLevel(with: phrase) {
        levels[levels.count - 1].append(at)
      } else {
        levels.append([at])
      }
      let column = phrase.left / Self.slack
      above[at] = (column - 1...column + 1).compactMap { lowest[$0] }.first {
        (phrase.height / 2...2 * phrase.height).contains(phrase.top - phrases[$0].top)
      }
      lowest[column] = at
    }
    levels = levels.map { level in level.sorted { phrases[$0].left < phrases[$1].left } }
  }

  func lines() -> [String] {
    let flowing = flowingText()
    var texts = phrases.map(\.text)
    var rows: [[Int]] = []
    // For each phrase in a table, the phrase with which its cell begins.
    var cells: [Int: Int] = [:]
    var firstCells: Set<Int> = []
    for level in levels {
      let row = level.filter { !flowing.contains($0) }
      if row.count > 1, !isSentence(row[0]) {
        rows.append(row)
        firstCells.insert(row[0])
        for at in row { cells[at] = at }
      } else if level.count == 1, let cell = above[level[0]].flatMap({ cells[$0] }),
        !firstCells.contains(cell) || texts[level[0]].first?.isLowercase == true
      {
        cells[level[0]] = cell
        texts[cell] += " " + phrases[level[0]].text
      }
    }
    var header: [Int] = []
    var written: [Int: String] = [:]
    var names: (texts: [String], key: Int, row: [Int])?
    for row in rows {
      let own = row.map { texts[$0] }
      if let names, let fields = ReportRecord.lines(names: names.texts, above: own),
        zip(names.row, row).allSatisfy({ phrases[$0].sharesColumn(with: phrases[$1]) })
      {
        written[names.key] = nil
        written[row.min() ?? 0] = fields
        continue
      }
      names = (own, row.min() ?? 0, row)
      let isTicked = row.contains { Self.ticks.contains(texts[$0]) }
      if !isTicked, row.count > 2 { header = row }
      written[row.min() ?? 0] = Self.line(
        of: row.map { at in
          guard at != row[0], Self.ticks.contains(texts[at]) else { return texts[at] }
          let title = header.prefix(16).last { phrases[$0].left < phrases[at].right }
          return texts[title ?? at]
        })
    }
    return readingOrder(cells: Set(cells.keys)).compactMap {
      written[$0] ?? (cells[$0] == nil ? texts[$0] : nil)
    }
  }

  /// Returns poppler's order, unless it has a phrase before one above it with the same left edge.
  /// Poppler does that to headings in columns, which would put findings into the history.
  private func readingOrder(cells: Set<Int>) -> [Int] {
    let placed = levels.flatMap { $0 }
    var latest: [Int: Int] = [:]
    let isOrdered = placed.filter { !cells.contains($0) }.allSatisfy { at in
      latest.updateValue(at, forKey: phrases[at].left / Self.slack) ?? -1 < at
    }
    if isOrdered { return Array(phrases.indices) }
    let edges = columnEdges()
    var order: [Int] = []
    var columns = [[Int]](repeating: [], count: edges.count + 1)
    for at in placed {
      let column = edges.count { $0 <= phrases[at].left }
      if cells.contains(at) || column < edges.count && phrases[at].right > edges[column] {
        // A row or a wide line ends the columns above it.
        order += columns.flatMap { $0 } + [at]
        columns = columns.map { _ in [] }
      } else {
        columns[column].append(at)
      }
    }
    return order + columns.flatMap { $0 } + phrases.indices.filter { !phrases[$0].isPlaced }
  }

  /// Returns where the columns of prose begin, except the first. A margin with headings is too
  /// narrow to be a column.
  private func columnEdges() -> [Int] {
    let placed = phrases.filter(\.isPlaced)
    guard var last = placed.map(\.left).min(), let right = placed.map(\.right).max() else {
      return []
    }
    let narrowest = max(Self.slack, (right - last) * 3 / 10)
    let lefts = placed.filter { $0.wordCount >= 4 }.map(\.left).sorted()
    var edges: [Int] = []
    for (left, next) in zip(lefts, lefts.dropFirst())
    where next - left <= Self.slack && left - last >= narrowest {
      edges.append(left - Self.slack)
      last = left
    }
    return edges
  }

  /// Whether a phrase is a whole sentence, and so no question that the next cell answers.
  private func isSentence(_ at: Int) -> Bool {
    phrases[at].wordCount >= 3 && phrases[at].text.last == "."
  }

  /// Returns the phrases of columns whose sentences run on, although other text stands beside them.
  private func flowingText() -> Set<Int> {
    var tops: [Int: Int] = [:]
    var counts: [Int: (beside: Int, runningOn: Int)] = [:]
    for level in levels {
      for at in level {
        let top = above[at].flatMap { tops[$0] } ?? at
        tops[at] = top
        guard level.count > 1 else { continue }
        counts[top, default: (0, 0)].beside += 1
        if runsOn(at) { counts[top, default: (0, 0)].runningOn += 1 }
      }
    }
    return Set(
      tops.keys.filter { at in
        guard let count = tops[at].flatMap({ counts[$0] }) else { return false }
        return count.runningOn > 0 && 5 * count.runningOn >= 2 * count.beside
      })
  }

  /// Whether a phrase continues the sentence of the one above it.
  private func runsOn(_ at: Int) -> Bool {
    guard let upper = above[at].map({ phrases[$0] }), upper.wordCount >= 4,
      let end = upper.text.last, !"?:".contains(end)
    else { return false }
    let own = phrases[at]
    if end == "." { return upper.wordCount >= 5 && own.wordCount >= 5 && own.text.last != "." }
    if own.text.last == "." || own.text.contains(". ") { return true }
    return own.text.first?.isLowercase == true && (upper.wordCount >= 6 || own.wordCount >= 4)
  }

  private static func line(of row: [String]) -> String {
    var cells: [String] = []
    for cell in row {
      // A bullet, the number of an item and the name of a field belong to what follows them.
      if let last = cells.last,
        last.last == ":" || cells.count == 1 && !last.contains(where: \.isLetter)
      {
        cells[cells.count - 1] += " " + cell
      } else {
        cells.append(cell)
      }
    }
    // "Name: Anna Albers" and "Born: 1958" are two fields, and no row.
    let areFields = cells.allSatisfy { $0.contains(": ") }
    return areFields ? cells.joined(separator: "\n") : ReportRecord.line(cells: cells)
  }
}
