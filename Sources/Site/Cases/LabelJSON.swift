import Base
import Messages
import SiteMessages

extension [Label] {
  /// The labels as a JSON object. Each key has a string, or an array if it has several values.
  package var json: JSONObject {
    var object = JSONObject()
    for (key, group) in Dictionary(grouping: self, by: \.key).sorted(by: { $0.key < $1.key }) {
      let values = group.map(\.withDraftHeading).values(of: key)
      object.append(new: key, values.count == 1 ? .string(values[0]) : JSONValue(values))
    }
    return object
  }
}

extension Label {
  /// The label as a JSON object: its key and value, and its level, frame and box if it has them.
  package var json: JSONObject {
    var object: JSONObject = ["key": .string(key), "value": .string(value)]
    if level != .unspecified { object["level"] = .string(level.name) }
    if frameNumber > 0 { object["frame"] = JSONValue(frameNumber) }
    if let box { object["box"] = .array(box.numbers.map { JSONValue($0) }) }
    if isTextOfFile, let status = edition?.status.stated {
      object["status"] = .string(status.rawValue)
    }
    if isNamedReport, let edition { object["edition"] = .string(edition.text) }
    return object
  }

  /// Parses the ``json`` form of a stored label, which must have a level.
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
  /// Parses a box of the form "x,y,width,height", also with spaces and brackets. Returns nil if the
  /// text is malformed or the box is empty.
  package init?(text: String) {
    let parts = text.split { ", []".contains($0) }
    let numbers = parts.compactMap { UInt32($0) }
    guard parts.count == 4, numbers.count == 4, numbers[2] > 0, numbers[3] > 0 else { return nil }
    self.init(x: numbers[0], y: numbers[1], width: numbers[2], height: numbers[3])
  }

  /// The box as the text "x,y,width,height".
  package var text: String { numbers.map { "\($0)" }.joined(separator: ",") }

  fileprivate var numbers: [UInt32] { [x, y, width, height] }
}

extension SubjectLevel {
  /// Parses the name of a level: "patient", "study", "series" or "file".
  package init?(name: String) {
    guard let level = Self.all.first(where: { $0.name == name.lowercased() }) else { return nil }
    self = level
  }
}

extension SeriesEntry {
  /// Adds to a JSON object the passages of the series' reports that contain the searched words
  /// ("clauses") and their "verdicts", if there are any. Adds "searched_literally" if the search
  /// could not consider negations in a report's language.
  package func addClauses(to object: inout JSONObject) {
    if !clauses.isEmpty { object["clauses"] = JSONValue(clauses) }
    if !clauseVerdicts.isEmpty { object["verdicts"] = JSONValue(clauseVerdicts) }
    if searchedLiterally { object["searched_literally"] = true }
  }
}

extension QueryResult {
  /// Adds to a JSON object why a search has returned this result. "group" is the label value, such
  /// as a diagnosis, that the result illustrates; it is empty if only appearance counts. After a
  /// search by a region, "matched_box" and "matched_label" describe the matching part of the
  /// result's picture. In the group of a finding, "clause" has the words that affirm it.
  package func addReasons(to object: inout JSONObject) {
    object["group"] = .string(group)
    if !clause.isEmpty { object["clause"] = .string(clause) }
    guard let part, let box = part.box else { return }
    object["matched_box"] = .array(box.numbers.map { JSONValue($0) })
    object["matched_label"] = .string(part.key.isEmpty ? "" : "\(part.key)=\(part.value)")
  }
}
