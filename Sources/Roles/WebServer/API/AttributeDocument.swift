import Base
import Cases

extension Attribute {
  /// The attribute for the page and the Python package, which make their filters from it.
  var json: JSONObject {
    [
      "name": .string(name), "title": .string(title), "is_text": .bool(matching.isText),
      "for_researchers": .bool(mayLeave),
    ]
  }

  /// Adds the attributes that openapi.yaml does not describe to its filters, to each route that
  /// takes filters, and to the schema of a case.
  static func describe(_ attributes: [Attribute] = all, in document: String) -> String {
    let added = attributes.filter { !document.contains("- &\($0.name) {") }
    let filters = added.map {
      "- &\($0.name) {name: \($0.name), in: query, schema: *texts, "
        + "description: \(JSONValue.string($0.help).text)}"
    }
    let keys = added.map {
      let text = "\($0.title), as in DICOM."
      return "\($0.name): {type: string, description: \(JSONValue.string(text).text)}"
    }
    return document.replacing(
      "*searchable,", with: "*searchable," + added.map { " *\($0.name)," }.joined()
    )
    .replacing(
      "# The server adds the further attributes as filters.",
      with: filters.joined(separator: "\n    ")
    )
    .replacing(
      "# The server adds the further attributes as keys.",
      with: keys.joined(separator: "\n        "))
  }
}
