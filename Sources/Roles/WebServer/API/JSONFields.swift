import Base
import Cases
import Messages
import RPC
import SiteMessages

/// The fields of an object in a request. Each getter throws a problem that names the field.
struct JSONFields {
  private let object: JSONObject

  init(_ value: JSONValue, keys: [String]) throws(Problem) {
    guard case .object(let object) = value else { throw Problem(400, "An object is expected.") }
    if let other = object.keys.first(where: { !keys.contains($0) }) {
      throw Problem(
        400, "The field '\(other.shortened(toBytes: 64))' is unknown.",
        advice: "Known are: \(keys.joined(separator: ", ")).")
    }
    self.object = object
  }

  func has(_ key: String) -> Bool { object[key] != nil }

  /// Returns the one of these keys that the object has. Throws unless there is exactly one.
  func choice(among keys: [String]) throws(Problem) -> String {
    let given = keys.filter(has)
    guard given.count == 1 else {
      throw Problem(400, "Give exactly one of: \(keys.joined(separator: ", ")).")
    }
    return given[0]
  }

  /// Returns a text with this many bytes. A missing text is empty.
  func text(_ key: String, bytes: ClosedRange<Int>) throws(Problem) -> String {
    try Self.text(object[key] ?? "", key, bytes)
  }

  func texts(_ key: String, count: ClosedRange<Int>) throws(Problem) -> [String] {
    try values(key, count).map { value throws(Problem) in try Self.text(value, key, 1...1024) }
  }

  func id(_ key: String, bytes count: Int = FileID.byteCount) throws(Problem) -> [UInt8] {
    try Self.id(text(key, bytes: 1...1024), key, count)
  }

  func ids(_ key: String, count: ClosedRange<Int>, bytes: Int = FileID.byteCount) throws(Problem)
    -> [[UInt8]]
  {
    try texts(key, count: count).map { text throws(Problem) in try Self.id(text, key, bytes) }
  }

  /// Returns a number in the range. A missing number is 0.
  func number(_ key: String, in range: ClosedRange<UInt64>) throws(Problem) -> UInt64 {
    guard case .integer(let given) = object[key] ?? 0, let number = UInt64(exactly: given),
      range.contains(number)
    else { throw Problem(400, "'\(key)' must be \(range.lowerBound) to \(range.upperBound).") }
    return number
  }

  func objects(_ key: String, count: ClosedRange<Int>, keys: [String]) throws(Problem)
    -> [JSONFields]
  {
    try values(key, count).map { value throws(Problem) in try JSONFields(value, keys: keys) }
  }

  /// Returns a Boolean field. A missing one is false.
  func flag(_ key: String) throws(Problem) -> Bool {
    guard case .bool(let flag) = object[key] ?? .bool(false) else {
      throw Problem(400, "'\(key)' must be true or false.")
    }
    return flag
  }

  /// Parses the field `labels`: an object with a text or a list of texts for each key, or a list of
  /// labels with their places. An empty value removes its key.
  func labels() throws -> [Label] {
    let labels: [Label]
    if case .object(let pairs) = object["labels"] {
      labels = try pairs.members.flatMap { try Self.labels(key: $0.key, $0.value) }
    } else {
      labels = try objects(
        "labels", count: 1...Label.maximumCount, keys: ["key", "value", "frame", "box", "edition"]
      ).map { try $0.label() }
    }
    try labels.check()
    return labels
  }

  private static func labels(key: String, _ given: JSONValue) throws -> [Label] {
    let key = try text(.string(key), "labels", 1...1024)
    var values = [given]
    if case .array(let several) = given { values = several.isEmpty ? [""] : several }
    return try values.map { Label(writtenKey: key, value: try text($0, "labels", 0...1 << 20)) }
  }

  private func label() throws(Problem) -> Label {
    var label = Label(
      writtenKey: try text("key", bytes: 1...1024), value: try text("value", bytes: 0...1 << 20))
    label.frameNumber = UInt32(try number("frame", in: 0...1_000_000))
    if has("edition") {
      label.edition = ReportEdition(text: try text("edition", bytes: 1...4096))
      guard label.edition != nil else { throw Problem(400, "'edition' must be as in an export.") }
    }
    if has("box") { label.box = try box() }
    return label
  }

  func box() throws(Problem) -> PictureRegion {
    guard let box = PictureRegion(text: object["box"]?.text ?? "") else {
      throw Problem(400, "'box' must be [x, y, width, height] in pixels.")
    }
    return box
  }

  /// Parses the field `view` of a list's entry. A missing one, or null, is nil.
  func view() throws(RPCError) -> KeptView? {
    guard let value = object["view"], value != .null else { return nil }
    return try KeptView(json: value)
  }

  private func values(_ key: String, _ count: ClosedRange<Int>) throws(Problem) -> [JSONValue] {
    guard case .array(let values) = object[key] ?? .array([]), count.contains(values.count) else {
      throw Problem(400, "'\(key)' must be a list of \(count.lowerBound) to \(count.upperBound).")
    }
    return values
  }

  /// Checks the length of a text, and that it has no zero byte, which RPC messages cannot carry.
  private static func text(_ value: JSONValue, _ key: String, _ bytes: ClosedRange<Int>)
    throws(Problem) -> String
  {
    guard case .string(let text) = value, bytes.contains(text.utf8.count), !text.utf8.contains(0)
    else {
      throw Problem(
        400, "'\(key)' needs a text of \(bytes.lowerBound) to \(bytes.upperBound) bytes.")
    }
    return text
  }

  static func id(_ text: String, _ key: String, _ count: Int) throws(Problem) -> [UInt8] {
    guard let id = [UInt8](hex: text.withoutOuterBlanks), id.count == count else {
      throw Problem(400, "'\(key)' needs \(2 * count) hexadecimal digits.")
    }
    return id
  }
}
