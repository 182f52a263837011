import Base
import Messages

extension [Label] {
  /// The values by key: a string, or an array if the key has several.
  package var json: JSONObject {
    var object = JSONObject()
    for (key, group) in Dictionary(grouping: self, by: \.key).sorted(by: { $0.key < $1.key }) {
      let values = group.values(of: key)
      object.append(new: key, values.count == 1 ? .string(values[0]) : JSONValue(values))
    }
    return object
  }
}

extension Label {
  /// The label with its level and its place.
  package var json: JSONObject {
    var object: JSONObject = ["key": .string(key), "value": .string(value)]
    if level != .unspecified { object["level"] = .string(level.name) }
    if frameNumber > 0 { object["frame"] = JSONValue(frameNumber) }
    if let box { object["box"] = .array(box.numbers.map { JSONValue($0) }) }
    return object
  }

  /// Reads ``json`` of a stored label.
  init?(stored json: JSONValue) {
    guard case .object(let object) = json, let key = object.string("key"),
      let value = object.string("value"),
      let level = object.string("level").flatMap(SubjectLevel.init(name:)),
      let frame = UInt32(object["frame"]?.text ?? "0")
    else { return nil }
    self.init(key: key, value: value, level: level, frameNumber: frame)
    guard let written = object["box"] else { return }
    guard let region = PictureRegion(text: written.text) else { return nil }
    box = region
  }
}

extension PictureRegion {
  /// Reads "x,y,width,height", also with spaces and brackets. Returns nil for an empty region.
  package init?(text: String) {
    let parts = text.split { ", []".contains($0) }
    let numbers = parts.compactMap { UInt32($0) }
    guard parts.count == 4, numbers.count == 4, numbers[2] > 0, numbers[3] > 0 else { return nil }
    self.init(x: numbers[0], y: numbers[1], width: numbers[2], height: numbers[3])
  }

  /// "x,y,width,height"
  package var text: String { numbers.map { "\($0)" }.joined(separator: ",") }

  fileprivate var numbers: [UInt32] { [x, y, width, height] }
}

extension SubjectLevel {
  /// Reads "patient", "study", "series" or "file".
  package init?(name: String) {
    guard let level = Self.all.first(where: { $0.name == name.lowercased() }) else { return nil }
    self = level
  }
}

extension SeriesEntry {
  /// Adds why the series has matched the words of a filter.
  package func addClauses(to object: inout JSONObject) {
    if !clauses.isEmpty { object["clauses"] = JSONValue(clauses) }
    if searchedLiterally { object["searched_literally"] = true }
  }
}

extension QueryResult {
  /// Adds its group, and the part that has matched a region.
  package func addReasons(to object: inout JSONObject) {
    object["group"] = .string(group)
    guard let part, let box = part.box else { return }
    object["matched_box"] = .array(box.numbers.map { JSONValue($0) })
    object["matched_label"] = .string(part.key.isEmpty ? "" : "\(part.key)=\(part.value)")
  }
}
