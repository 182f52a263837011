import Dicom
import DicomNetwork
import DicomWeb
import SiteClient

/// A SOP class of Query/Retrieve (PS3.4, section C.6).
struct QueryModel {
  let top: QueryLevel
  let operation: Command.Operation

  private static let tops: [Substring: QueryLevel] = [
    "1.2.840.10008.5.1.4.1.2.1": .patient, "1.2.840.10008.5.1.4.1.2.2": .study,
  ]
  private static let operations: [Substring: Command.Operation] = [
    ".1": .find, ".2": .move, ".3": .get,
  ]

  init?(_ classUID: String) {
    guard let top = Self.tops[classUID.dropLast(2)],
      let operation = Self.operations[classUID.suffix(2)]
    else { return nil }
    self.top = top
    self.operation = operation
  }

  /// Agrees to relational queries, and to the joined matching of dates and times (section C.5).
  func answer(to options: [UInt8]) -> [UInt8] {
    let known = options.prefix(operation == .find ? 2 : 0).map { min($0, 1) }
    return known + [UInt8](repeating: 0, count: options.count - known.count)
  }
}

/// The data set of a C-FIND, C-MOVE or C-GET.
struct Identifier {
  let level: QueryLevel
  private let set: DataSet
  private let top: QueryLevel

  /// The size of the largest identifier, which is enough for 16,000 UIDs.
  static let maximumBytes = 1 << 20
  private static let maximumKeys = 500
  private static let levels = ["PATIENT", "STUDY", "SERIES", "IMAGE"]
  /// The unique key of each level.
  private static let unique: [DicomTag] = [.patientID, .studyUID, .seriesUID, .instanceUID]
  /// The attributes that describe the request itself, and so are no matching keys.
  private static let notKeys: [DicomTag] = [
    .characterSet, .level, DicomTag(0x0008, 0x0053, .cs), .retrieveTitle,
    DicomTag(0x0008, 0x0201, .sh),
  ]

  init(_ received: DataSet, _ model: QueryModel) throws(InvalidKey) {
    set = received.explicit
    top = model.top
    guard let level = set.string(.level).flatMap(Self.levels.firstIndex).flatMap(QueryLevel.init),
      level >= top
    else {
      throw InvalidKey(
        .level, "must be one of \(Self.levels[top.rawValue...].joined(separator: ", "))")
    }
    self.level = level
  }

  // MARK: C-FIND

  func query(joinsTimes: Bool) throws(InvalidKey) -> SearchQuery {
    var keys: [MatchingKey] = []
    try Self.add(set, below: [], to: &keys)
    return try SearchQuery(level, keys: keys, joinsTimes: joinsTimes)
  }

  private static func add(_ set: DataSet, below path: [DicomTag], to keys: inout [MatchingKey])
    throws(InvalidKey)
  {
    for stated in set.elements.map(\.tag) where stated.group >= 8 && !notKeys.contains(stated) {
      let isCreator = UInt16(truncatingIfNeeded: stated.number) <= 0xFF
      // Private attributes are not returned. One with a value is refused below.
      if !stated.group.isMultiple(of: 2), isCreator || set.text(stated).isEmpty { continue }
      let tag = DataDictionary.tag(named: stated.hex) ?? stated
      let sizeBytes: Int = set.bytes(tag)?.count ?? 0
      guard keys.count < maximumKeys, path.count < 8, set.items(tag).count <= 1,
        tag.vr == .ui || sizeBytes <= 1024
      else { throw InvalidKey(tag, "is too long, or one key too many") }
      if let item = set.items(tag).first, !item.elements.isEmpty {
        try add(item, below: path + [tag], to: &keys)
      } else {
        let isBinary = [.us, .ss, .ul, .sl].contains(stated.vr)
        keys.append(
          try MatchingKey(
            path + [tag], isBinary ? set.numbers(tag).map { "\($0)" } : [set.text(tag)]))
      }
    }
  }

  /// Returns the requested attributes of a match, and its unique keys.
  func response(_ match: DataSet, to query: SearchQuery, from title: String) -> DataSet {
    var response = Self.selection(query.keys, of: match)
    for tag in Self.unique[top.rawValue...level.rawValue] { response[tag] = match[tag] }
    response.set(.level, Self.levels[level.rawValue])
    response.set(.retrieveTitle, title)
    // Old workstations know Latin-1, but not UTF-8.
    let latin = set.string(.characterSet) == "ISO_IR 192" ? nil : Self.inLatin1(response)
    response = latin ?? response
    response.set(.characterSet, latin == nil ? "ISO_IR 192" : "ISO_IR 100")
    return response
  }

  private static func selection(_ keys: [MatchingKey], of match: DataSet) -> DataSet {
    var selected = DataSet()
    for key in Set(keys.map(\.path[0])) {
      let tag = DicomTag(number: key.number, match.type(of: key) ?? key.vr)
      let inner = keys.within(tag)
      selected[tag] =
        inner.isEmpty
        ? match[tag] ?? .bytes([])
        : .items(match.items(tag).filter(inner.match).map { selection(inner, of: $0) })
    }
    return selected
  }

  /// Returns the data set with its texts in Latin-1, or nil if a text has other characters.
  private static func inLatin1(_ set: DataSet) -> DataSet? {
    var converted = set
    for tag in set.elements.map(\.tag) {
      if case .items(let items) = set[tag] {
        converted.set(tag, items: items.compactMap(inLatin1))
        guard converted.items(tag).count == items.count else { return nil }
      } else if tag.vr.isText {
        let letters = set.text(tag).unicodeScalars
        guard letters.allSatisfy({ $0.value <= 0xFF }) else { return nil }
        converted.set(tag, bytes: letters.map { UInt8($0.value) })
      }
    }
    return converted
  }

  // MARK: C-MOVE and C-GET

  /// Returns the query for the series to retrieve, and the named instances. Only unique keys count,
  /// and none may match everything.
  func retrieval() throws -> (series: SearchQuery, instances: Set<String>?) {
    let keys = try Self.unique[top.rawValue...level.rawValue].map {
      try MatchingKey([$0], [set.text($0)])
    }
    let last = keys[keys.count - 1]
    guard !last.values.isEmpty, !keys.contains(where: \.hasWildcard) else {
      throw InvalidKey(last.tag, "needs a value, and no key a wildcard")
    }
    let above = keys.filter { $0.tag != .instanceUID && !$0.values.isEmpty }
    return (
      try SearchQuery(.series, keys: above, joinsTimes: false),
      level == .instance ? Set(last.values) : nil
    )
  }
}

extension DicomTag {
  fileprivate static let retrieveTitle = DicomTag(0x0008, 0x0054, .ae)
}
