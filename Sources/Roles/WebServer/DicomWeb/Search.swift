import Base
import Dicom
import DicomWeb
import HTTP
import Messages

/// QIDO-RS (PS3.18, section 10.6).
///
/// The catalogue narrows the series. Each candidate is then matched as a data set. Attributes that
/// the catalogue lacks come from the object itself, or from the central one of a series or study.
struct Search {
  private let context: RequestContext
  private let level: Level
  private let query: SearchQuery
  private var results: [JSONObject] = []
  /// The matches so far, with those before the offset.
  private var matches = 0
  /// The series and objects that had to be opened.
  private var opened = 0
  /// The objects whose attributes could not be read.
  private var unreadable = 0

  /// A candidate, and the object that stands for it.
  private typealias Row = (set: DataSet, instance: Instance)

  private static let maximumOpened = 5000
  private static let maximumScanned = 200_000

  init(_ context: RequestContext, for level: Level) throws {
    try context.requireJSON()
    (self.context, self.level) = (context, level)
    query = try SearchQuery(context.request.query, below: context.names)
  }

  /// One more match shows that there are more.
  private var hasMore: Bool { matches > query.offset + query.limit }

  private var isFull: Bool {
    let named = query.keys.first { $0.path == [.instanceUID] }?.values.count ?? 0
    return hasMore || level == .instance && (1..<matches + 1).contains(named)
  }

  func run() async throws -> HTTPResponse {
    var search = self
    if context.names.isEmpty {
      try await search.scan()
    } else {
      let library = Library(context: context)
      let study = try await library.series(ofStudies: [context.names[0]])[context.names[0]] ?? []
      try await search.add(study, of: [context.names[0]: study])
    }
    var response =
      search.results.isEmpty
      ? HTTPResponse(status: 204)
      : HTTPResponse(type: RequestContext.json, text: JSONValue.list(search.results).text)
    let warnings = [
      search.hasMore ? "There are additional results that can be requested." : nil,
      search.unreadable > 0
        ? "Attributes or results are missing. Unreadable objects: \(search.unreadable)." : nil,
      query.isFuzzy
        ? "The fuzzymatching parameter is not supported. Only literal matching has been performed."
        : nil,
    ].compactMap { $0.map { "299 sfmedir \"\($0)\"" } }
    if !warnings.isEmpty { response.fields["Warning"] = warnings.joined(separator: ", ") }
    return response
  }

  /// Goes through the catalogue, the latest studies first.
  private mutating func scan() async throws {
    let rows = UInt32(min(500, 4 * (query.offset + query.limit + 1)))
    var request = ListSeriesRequest(filter: query.filter, limit: rows)
    var (seen, scanned) = (Set<String>(), 0)
    repeat {
      let page = try await context.site.list(request)
      let uids = page.series.compactMap { Instance($0.central)?.dicom.studyUid }.filter {
        seen.insert($0).inserted
      }
      let studies = try await Library(context: context).series(ofStudies: uids)
      try await add(
        uids.flatMap { studies[$0] ?? [] }, of: studies)
      (request.after, scanned) = (page.next, scanned + page.series.count)
      guard scanned <= Self.maximumScanned else { throw Self.tooWide }
    } while request.after != 0 && !isFull
  }

  private static let tooWide = Problem(
    413, "This search would read too many objects.",
    advice: "Add a patient, a date, or the UID of a study.")

  private mutating func add(_ series: [SeriesEntry], of studies: [String: [SeriesEntry]])
    async throws
  {
    var rows: [Row] = []
    for entry in series where !isFull {
      guard let central = Instance(entry.central) else { continue }
      var set = DataSet(study: studies[central.dicom.studyUid] ?? [], central)
      if level >= .series { set.add(series: entry, central) }
      guard query.keys.allSatisfy({ set.type(of: $0.path[0]) == nil || $0.matches(set) }) else {
        continue
      }
      // Any series can speak for its study.
      if level == .study, rows.last?.instance.uids[0] == central.uids[0] { continue }
      guard level == .instance else {
        rows.append((set, central))
        continue
      }
      try count(opened: 10)
      let instances = try await Library(context: context).instances(of: entry)
      try await add(instances.map { (set.adding(instance: $0), $0) })
    }
    try await add(rows)
  }

  private mutating func add(_ candidates: [Row]) async throws {
    guard let known = candidates.first?.set else { return }
    func isKnown(_ tag: DicomTag) -> Bool { known.type(of: tag) != nil }
    var rows = candidates.filter { row in
      query.keys.allSatisfy { !isKnown($0.path[0]) || $0.matches(row.set) }
    }
    let others = query.keys.filter { !isKnown($0.path[0]) && !$0.values.isEmpty }
    let wanted = (query.fields + query.keys.map(\.path[0])).filter { !isKnown($0) }
    if !others.isEmpty {
      rows = try await completed(rows, by: wanted).filter { row in
        others.allSatisfy { $0.matches(row.set) }
      }
    }
    var page = Array(
      rows.dropFirst(max(0, query.offset - matches)).prefix(query.limit - results.count))
    matches += rows.count
    if others.isEmpty, !wanted.isEmpty || query.includesAll && level == .instance {
      page = try await completed(page, by: wanted)
    }
    results += page.map { row in
      var set = row.set
      set.set(.retrieveURL, context.url(of: Array(row.instance.uids.prefix(level.rawValue))))
      return DicomJSON().object(set)
    }
  }

  /// Adds attributes from the objects.
  private mutating func completed(_ rows: [Row], by tags: [DicomTag]) async throws -> [Row] {
    try count(opened: rows.count)
    var found: [[UInt8]: DataSet] = [:]
    let takesAll = query.includesAll && level == .instance
    unreadable += try await HeaderReader.readIntact(of: rows.map(\.instance.id), context) {
      id, object in
      let set = object.dataSet.explicit
      // Private attributes and sequences can have megabytes.
      let all = set.elements.filter { takesAll && $0.tag.group % 2 == 0 && $0.tag.vr != .sq }
      found[id] = set.copyInUTF8(of: tags + all.map(\.tag))
    }
    return rows.map { row in
      var set = row.set
      for element in found[row.instance.id]?.elements ?? [] where set[element.tag] == nil {
        set[element.tag] = element.value
      }
      for tag in tags where set[tag] == nil { set.set(tag, bytes: []) }
      return (set, row.instance)
    }
  }

  private mutating func count(opened count: Int) throws(Problem) {
    opened += count
    guard opened <= Self.maximumOpened else { throw Self.tooWide }
  }
}

/// The raw value is the number of UIDs that name one of its kind.
enum Level: Int, Comparable {
  case study = 1
  case series, instance

  static func < (left: Level, right: Level) -> Bool { left.rawValue < right.rawValue }
}

/// The attributes that the catalogue has for each level (PS3.18, tables 10.6.3-3 to 10.6.3-5).
extension DataSet {
  fileprivate init(study series: [SeriesEntry], _ central: Instance) {
    let dicom = central.dicom
    let modalities = Set(series.compactMap { $0.central?.metadata?.dicom?.modality }).subtracting([
      ""
    ])
    self.init([
      .characterSet: "ISO_IR 192", .studyDate: dicom.studyDate, .studyTime: dicom.studyTime,
      .accession: dicom.accession, DicomTag(0x0008, 0x0056, .cs): "ONLINE",
      .modalitiesInStudy: modalities.sorted().joined(separator: "\\"),
      .referringPhysician: dicom.referringPhysician, .studyDescription: dicom.studyDescription,
      .patientName: dicom.patientName, .patientID: dicom.patientID, .birthDate: dicom.birthDate,
      .sex: dicom.sex, .age: dicom.age, .studyUID: dicom.studyUid, .studyID: dicom.studyID,
      .relatedSeries: "\(series.count)",
      DicomTag(0x0020, 0x1208, .is): "\(series.reduce(0) { $0.addingClamped($1.files) } as UInt64)",
    ])
    // OHIF asks for it with each study.
    set(.modality, modalities.sorted().joined(separator: "\\"))
  }

  fileprivate mutating func add(series: SeriesEntry, _ central: Instance) {
    let dicom = central.dicom
    let texts: KeyValuePairs<DicomTag, String> = [
      .modality: dicom.modality, .seriesDescription: dicom.seriesDescription,
      .bodyPart: dicom.bodyPart, .seriesUID: dicom.seriesUid, .seriesNumber: dicom.seriesNumber,
      .relatedInstances: "\(series.files)",
    ]
    for (tag, text) in texts { set(tag, text) }
  }

  fileprivate func adding(instance: Instance) -> DataSet {
    var set = self
    let dicom = instance.dicom
    let metadata = instance.metadata
    let texts: KeyValuePairs<DicomTag, String> = [
      .classUID: dicom.classUid, .instanceUID: dicom.instanceUid,
      .availableSyntax: dicom.transferSyntax, .instanceNumber: "\(dicom.instanceNumber)",
    ]
    for (tag, text) in texts { set.set(tag, text) }
    for (tag, number) in [
      DicomTag.rows: metadata.height, .columns: metadata.width, .numberOfFrames: metadata.frames,
    ] {
      if metadata.width > 0 { set.set(tag, Int(number)) } else { set.set(tag, "") }
    }
    return set
  }

  /// These attributes, as far as they are short. The copy shares no memory with the object.
  fileprivate func copyInUTF8(of tags: [DicomTag], depth: Int = 0) -> DataSet {
    var copy = DataSet()
    for element in elements where tags.contains(element.tag) {
      switch element.value {
      case .bytes(let bytes) where bytes.count <= 1024:
        if element.tag.vr.isText {
          copy.set(element.tag, text(element.tag))
        } else {
          copy.set(element.tag, bytes: Array(bytes))
        }
      case .items(let items) where depth < 2:
        let copies = items.prefix(8).map {
          $0.copyInUTF8(of: $0.elements.prefix(32).map(\.tag), depth: depth + 1)
        }
        copy.set(element.tag, items: copies)
      default: continue
      }
    }
    return copy
  }
}

extension DicomTag {
  static let modalitiesInStudy = DicomTag(0x0008, 0x0061, .cs)
}
