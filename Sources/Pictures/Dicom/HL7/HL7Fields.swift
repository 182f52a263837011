/// The decoded fields of a segment.
struct HL7Fields {
  typealias Bytes = ArraySlice<UInt8>

  let syntax: HL7Syntax
  let line: Int
  private let fields: [Bytes]

  /// - Parameter text: the segment in UTF-8. In some character sets, the second byte of a letter
  ///   looks like a delimiter.
  init(_ text: [UInt8], line: Int, _ syntax: HL7Syntax) {
    self.syntax = syntax
    self.line = line
    fields = text.split(
      separator: syntax.delimiters[0], maxSplits: 32, omittingEmptySubsequences: false)
  }

  subscript(field: Int) -> Bytes { field < fields.count ? fields[field] : [] }

  /// Returns the whole text of a field.
  func text(_ field: Int) throws(HL7Error) -> String {
    try syntax.unescaped(self[field], line: line)
  }

  /// Returns the components of each repetition of a field. Each has at least `count` of them.
  func repetitions(_ field: Int, components count: Int) throws(HL7Error) -> [[String]] {
    var all: [[String]] = []
    for repetition in syntax.parts(of: self[field], by: 2) {
      var texts: [String] = []
      for part in syntax.parts(of: repetition, by: 1).prefix(count) {
        texts.append(try syntax.unescaped(part, line: line))
      }
      all.append(texts + repeatElement("", count: count - texts.count))
    }
    return all
  }

  /// Returns a short value without the blanks around it, such as a status or an id.
  func value(_ field: Int, component: Int = 0) -> String {
    value(in: entries(field).first ?? [], component: component)
  }

  /// Returns the first repetitions of a field that has short values, such as ids or names.
  func entries(_ field: Int) -> [Bytes] {
    self[field].prefix(8192).split(
      separator: syntax.delimiters[2], omittingEmptySubsequences: false)
  }

  /// Returns a short value in one repetition of a field.
  ///
  /// - Parameter subcomponent: nil for the whole component.
  func value(in entry: Bytes, component: Int, subcomponent: Int? = nil) -> String {
    var part = syntax.parts(of: entry, by: 1).dropFirst(component).first ?? []
    if let subcomponent { part = syntax.parts(of: part, by: 4).dropFirst(subcomponent).first ?? [] }
    if part.isEmpty { return "" }
    let text = try? syntax.unescaped(part, line: line)
    return (text ?? String(decoding: part, as: UTF8.self)).printable(limit: 256)
  }

  /// Returns the first of these fields' values that is not empty.
  func firstValue(_ fields: Int...) -> String {
    fields.map { value($0) }.first { !$0.isEmpty } ?? ""
  }

  /// Whether a field is HL7's null, which deletes the receiver's value.
  func isNull(_ field: Int) -> Bool {
    self[field].starts(with: "\"\"".utf8) && value(field).isEmpty
      && value(field, component: 1).isEmpty
  }

  /// Returns the latest of the times in a field.
  func time(_ field: Int, component: Int = 0) -> HL7Time? {
    entries(field).compactMap { HL7Time(value(in: $0, component: component), zone: syntax.zone) }
      .max()
  }
}
