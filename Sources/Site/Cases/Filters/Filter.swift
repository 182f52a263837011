import Base
import Messages
import SiteMessages

/// One of the filters that select series (docs/reference/filters.md). The command line makes its
/// options from ``all``, and the HTTP API its parameters.
package struct Filter: Sendable {
  /// The name of the HTTP parameter.
  package let name: String
  /// The name of the option without its dashes, or nil if the command line has none.
  package let option: String?
  package let valueName: String
  package let help: String
  /// Whether the filter may be given several times.
  package let isRepeatable: Bool
  /// Puts the values into a filter. It gets at least one value, and the name for messages.
  private let read: @Sendable ([String], String, inout SeriesFilter) throws -> Void
  /// Returns the values that `read` would turn into this filter.
  private let write: @Sendable (SeriesFilter) -> [String]

  package static let all: [Filter] = ofWords + Attribute.all.map(Filter.init) + ofRanges + ofNames

  /// The values of the filter `verdict`.
  package static let verdicts = ["affirmed", "suspected", "unknown"]

  private static let ofWords = [
    Filter(
      name: "text", option: "text", valueName: "words",
      help: "Findings that reports, labels or descriptions affirm.", isRepeatable: true,
      read: { values, _, filter in filter.text = values.joined(separator: ", ") },
      write: { [$0.text] }),
    Filter(
      name: "find", option: "find", valueName: "text",
      help: "The beginning of a name, Patient ID, accession number or word.", isRepeatable: false,
      read: { values, _, filter in filter.find = values[0] }, write: { [$0.find] }),
    Filter(
      name: "verdict", option: "verdict", valueName: "verdict",
      help: "What reports say of these words: affirmed (default), suspected, unknown.",
      isRepeatable: true,
      read: { values, name, filter in filter.verdicts = try verdicts(values, of: name, filter) },
      write: { $0.verdicts }),
    Filter(
      name: "label", option: "label", valueName: "key[=value]",
      help: "A label, or any value of a key.", isRepeatable: true,
      read: { values, _, filter in filter.labels = values.map(Label.init(pair:)) },
      write: { $0.labels.map { $0.value.isEmpty ? $0.key : "\($0.key)=\($0.value)" } }),
  ]

  private static let ofRanges = [
    Filter(
      name: "age", option: "age", valueName: "years", help: "Such as 54, 40-59 or 60-.",
      isRepeatable: false,
      read: { values, name, filter in filter.ages = try ages(values[0], of: name) },
      write: { $0.ages.map { ["\($0.least)-\(min($0.most, 255))"] } ?? [] }),
    Filter(
      name: "since", option: "since", valueName: "date",
      help: "The first study date: 2026-03-01, 2026-03, 2026 or 30d.", isRepeatable: false,
      read: { values, name, filter in filter.since = try TimeRange(values[0], of: name).dates.first
      }, write: { date($0.since) }),
    Filter(
      name: "until", option: "until", valueName: "date", help: "The last study date.",
      isRepeatable: false,
      read: { values, name, filter in filter.until = try TimeRange(values[0], of: name).dates.last
      }, write: { date($0.until) }),
  ]

  private static let ofNames = [
    Filter("patient", "id", "A DICOM Patient ID.", \SeriesFilter.patients),
    Filter(
      "uid", option: "study", "uid", "A study or series UID, or an accession number.",
      \SeriesFilter.names),
    Filter("site", "name", "A site.", \SeriesFilter.sites),
    Filter("collection", "name", "A collection.", \SeriesFilter.collections),
    Filter(
      name: "within", option: nil, valueName: "id", help: "", isRepeatable: true,
      read: { values, name, filter in filter.ids = try values.map { try id($0, of: name) } },
      write: { $0.ids.map(\.hex) }),
    Filter(
      name: "searchable", option: nil, valueName: "", help: "", isRepeatable: false,
      read: { values, name, filter in
        guard let flag = Bool(values[0]) else { throw InvalidText("\(name) must be true or false") }
        filter.searchable = flag
      }, write: { $0.searchable ? ["true"] : [] }),
  ]

  /// Parses the filters of a command or a request. Throws ``InvalidText``.
  ///
  /// - Parameters:
  ///   - spelling: the door whose names the messages use.
  ///   - values: returns the given values of a filter.
  package static func parse(_ spelling: Spelling, values: (Filter) -> [String]) throws
    -> SeriesFilter
  {
    var result = SeriesFilter()
    for filter in all {
      // The value of a label may end with a blank.
      let given = values(filter).map { filter.name == "label" ? $0 : $0.withoutOuterBlanks }
      if given.isEmpty { continue }
      let name = spelling == .http ? "'\(filter.name)'" : "--\(filter.option ?? filter.name)"
      // An unset variable in a script must not select everything.
      guard !given.contains("") else { throw InvalidText("\(name) has an empty value") }
      guard filter.isRepeatable || given.count == 1 else {
        throw InvalidText("\(name) may be given only once")
      }
      try filter.read(given, name, &result)
    }
    guard result.until == 0 || result.since <= result.until else {
      throw InvalidText("the range of dates ends before it begins")
    }
    return result
  }

  /// Returns the HTTP parameters that describe a filter.
  package static func parameters(of filter: SeriesFilter) -> [(String, String)] {
    all.flatMap { one in one.write(filter).filter { !$0.isEmpty }.map { (one.name, $0) } }
  }

  private static func verdicts(_ given: [String], of name: String, _ filter: SeriesFilter)
    throws(InvalidText) -> [String]
  {
    let all = given.flatMap { $0.split(separator: ",", omittingEmptySubsequences: false) }
      .map { $0.withoutOuterBlanks.lowercased() }
    if let wrong = all.first(where: { !verdicts.contains($0) }) {
      throw InvalidText(
        "\(name) must be affirmed, suspected or unknown, not '\(wrong.shortened(toBytes: 64))'; to"
          + " ask for the absence of a finding, write 'no' before it")
    }
    guard !filter.text.isEmpty || !filter.find.isEmpty else {
      throw InvalidText("\(name) needs words to search for")
    }
    return verdicts.filter(all.contains)
  }

  private static func ages(_ text: String, of name: String) throws(InvalidText) -> AgeRange {
    let parts = text.split(omittingEmptySubsequences: false) { "-–".contains($0) }.map { part in
      let years = part.withoutOuterBlanks
      return years.count > 1 && years.last?.lowercased() == "y"
        ? years.dropLast().withoutOuterBlanks : years
    }
    guard parts.count <= 2, let least = UInt8(parts[0]),
      let most = parts.last == "" ? .max : UInt8(parts[parts.count - 1]), least <= most
    else {
      throw InvalidText(
        "\(name) must be like 54, 40-59 or 60-, not '\(text.shortened(toBytes: 64))'")
    }
    return AgeRange(least: UInt32(least), most: UInt32(most))
  }

  private static func date(_ number: UInt32) -> [String] {
    number == 0 ? [] : [String("0000000\(number)".suffix(8))]
  }

  private static func id(_ text: String, of name: String) throws(InvalidText) -> [UInt8] {
    guard let id = [UInt8](hex: text), id.count == FileID.byteCount else {
      throw InvalidText("\(name) needs 32 hexadecimal digits")
    }
    return id
  }

  /// Returns the values of an attribute in the form for the catalogue.
  private static func values(_ given: [String], of attribute: Attribute, _ name: String)
    throws(InvalidText) -> [String]
  {
    let matching = attribute.matching
    if matching.isText {
      guard given.allSatisfy({ !matching.key(ofTyped: $0).isEmpty }) else {
        throw InvalidText("\(name) needs a name")
      }
      // Ignoring the sign would give a list that looks complete.
      guard !given.contains(where: { $0.contains("*") }) else {
        throw InvalidText("\(name) takes no wildcard; only QIDO-RS and C-FIND do")
      }
      return given
    }
    let codes = given.flatMap { $0.split(separator: ",") }.map {
      $0.split(separator: " ").joined(separator: " ")
    }
    guard !codes.isEmpty, !codes.contains("") else {
      throw InvalidText("\(name) has an empty value")
    }
    guard case .choice(let choices, let normal) = matching else { return codes }
    if let wrong = codes.first(where: { !choices.contains(normal($0)) }) {
      let list = choices.dropLast().joined(separator: ", ") + " or " + (choices.last ?? "")
      throw InvalidText("\(name) must be \(list), not '\(wrong.shortened(toBytes: 64))'")
    }
    return codes.map(normal)
  }
}

extension Filter {
  private init(_ attribute: Attribute) {
    self.init(
      name: attribute.name, option: attribute.name.replacing("_", with: "-"),
      valueName: attribute.matching.isText
        ? "name" : String(attribute.name.split(separator: "_").last ?? ""),
      help: attribute.help, isRepeatable: true,
      read: { given, name, filter in filter[attribute] = try Self.values(given, of: attribute, name)
      }, write: { $0[attribute] })
  }

  private init(
    _ name: String, option: String? = nil, _ valueName: String, _ help: String,
    _ field: any WritableKeyPath<SeriesFilter, [String]> & Sendable
  ) {
    self.init(
      name: name, option: option ?? name, valueName: valueName, help: help, isRepeatable: true,
      read: { values, _, filter in
        filter[keyPath: field as WritableKeyPath<SeriesFilter, [String]>] = values
      }, write: { $0[keyPath: field] })
  }
}

extension Label {
  /// Creates a label from "key=value", or from a key alone.
  package init(pair text: String) {
    let key = text.utf8.prefix { $0 != UInt8(ascii: "=") }
    let value = text.utf8.dropFirst(key.count + 1)
    self.init(writtenKey: String(Substring(key)), value: String(Substring(value)))
  }
}
