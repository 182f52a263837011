import Base
import Cases
import Dicom
import DicomWeb
import Messages
import SiteMessages

/// Answers the DICOM searches QIDO-RS and C-FIND, the latest studies first.
///
/// The catalogue selects candidate series, and their DICOM attributes are then matched against the
/// query. Attributes that the catalogue lacks are read from the stored DICOM file; for a series,
/// from its middle file. A study or a patient matches if one of its series does.
package struct Search {
  package struct Match: Sendable {
    /// The DICOM attributes of the match, with their texts in UTF-8.
    package var attributes: DataSet
    package let series: SeriesEntry
    /// The DICOM instance (file) that matches the query. If the query asks for patients, studies or
    /// series, it is the instance in the middle of the series that matches.
    package let instance: Instance
  }

  private let library: Library
  private let query: SearchQuery
  /// A function that gets the matches in parts. Some parts are empty, so that it can end a long
  /// search by an error.
  private let take: ([Match]) async throws -> Void
  /// The attributes that the query names.
  private let wanted: [DicomTag]
  /// Those of them that the derived rows of series have.
  private let derived: [Attribute]
  /// The patients that have matched, or the studies of the present page of the catalogue.
  private var answered: Set<[UInt8]> = []
  /// The matches so far, with those before the page.
  private var matches = 0
  private var opened = 0
  /// The number of DICOM objects whose attributes could not be read.
  package private(set) var unreadable = 0

  private static let maximumStudies = 200_000
  private static let rowsAtOnce = 500
  private static let tooWide = TooWide(description: "This search would read too many objects.")

  /// Runs a search, and passes its matches to `take` in parts, some of which may be empty. Throws
  /// ``TooWide`` if it would read more DICOM files than the query's `maximumOpened`, or look at
  /// more than 200,000 studies.
  @discardableResult package init(
    _ query: SearchQuery, in library: Library, take: @escaping ([Match]) async throws -> Void
  ) async throws {
    self.library = library
    self.query = query
    self.take = take
    wanted = query.fields + query.keys.map(\.path[0])
    derived = Attribute.derived.filter { [wanted] in $0.tag.map(wanted.contains) == true }
    let named = Set(query.values(of: .studyUID)).sorted()
    if named.isEmpty { try await scan() }
    for start in stride(from: 0, to: named.count, by: Self.rowsAtOnce) where !isFull {
      try await add(studies: Array(named[start...].prefix(Self.rowsAtOnce)))
    }
  }

  package var hasMore: Bool { matches > query.page.upperBound }

  private var isFull: Bool {
    hasMore || (1..<matches + 1).contains(query.values(of: .instanceUID).count)
  }

  private mutating func scan() async throws {
    let rows = min(Self.rowsAtOnce, 4 * (min(query.page.upperBound, Self.rowsAtOnce) + 1))
    var request = ListSeriesRequest(filter: query.filter, limit: UInt32(rows), withStudies: true)
    // Seeded hashes of 64 bits take a tenth of the memory of UIDs.
    var seen: Set<Int> = []
    repeat {
      let page = try await library.site.list(request)
      let uids = page.series.compactMap { Instance($0.central)?.dicom.studyUid }
      try await add(studies: uids.filter { seen.insert($0.hashValue).inserted }, in: page.studies)
      request.cursor = page.nextCursor
      request.limit = UInt32(Self.rowsAtOnce)
      guard seen.count <= Self.maximumStudies else { throw Self.tooWide }
    } while !request.cursor.isEmpty && !isFull
  }

  /// Adds the matches in these studies. `listed` has all their series, or is empty.
  private mutating func add(studies uids: [String], in listed: [SeriesEntry] = []) async throws {
    let studies =
      listed.isEmpty ? try await library.series(ofStudies: uids) : library.studies(in: listed)
    if query.level == .study { answered = [] }
    var rows: [Match] = []
    for study in uids.compactMap({ studies[$0] }) {
      let totals = DataSet(totalsOf: study, withClasses: wanted.contains(.classesInStudy))
      for series in study where !isFull {
        let file = CaseSummary(series).file
        guard let central = Instance(file) else { continue }
        var set = totals.adding(series: series, central)
        set.name(personOf: file, meeting: query.keys)
        // A series of another order is also found by its own accession number.
        if !query.keys.filter({ $0.path == [.accession] }).match(set) {
          set.set(.accession, series.central?.metadata?.dicom?.accession ?? "")
        }
        // Each instance has its own values.
        if query.level < .instance { set.add(derived, of: file) }
        guard query.keys.filter({ set[$0.path[0]] != nil }).match(set) else { continue }
        rows.append(Match(attributes: set, series: series, instance: central))
      }
    }
    try await addCountsOfPatients(to: &rows)
    guard query.level == .instance else { return try await add(rows) }
    try await add(instancesOf: rows)
  }

  private mutating func add(instancesOf series: [Match]) async throws {
    let number = query.values(of: .instanceNumber).first.flatMap { UInt32($0) }
    let isNamed = !query.values(of: .instanceUID).isEmpty
    let listed = series.loading(mayEndEarly: true) { [library] in
      try await library.instances(of: $0.series)
    }
    var rows: [Match] = []
    while !isFull, let (row, instances) = try await listed.next() {
      try count(opened: 10)
      // The catalogue has 0 also for a number that is absent or negative.
      for instance in instances where number == nil || instance.dicom.instanceNumber == number {
        let attributes = row.attributes.adding(instance: instance)
        rows.append(Match(attributes: attributes, series: row.series, instance: instance))
        guard rows.count == Self.rowsAtOnce else { continue }
        try await add(exchange(&rows, with: []))
        if isFull { return }
      }
      // Small series share one call for their headers, unless these rows may end the search.
      if isNamed || matches + rows.count > query.page.upperBound {
        try await add(exchange(&rows, with: []))
      }
    }
    try await add(rows)
  }

  private mutating func addCountsOfPatients(to rows: inout [Match]) async throws {
    guard DicomTag.countsOfPatient.contains(where: wanted.contains) else { return }
    let places = Dictionary(grouping: rows.indices) {
      PatientID(rows[$0].series.central?.patientID ?? [])
    }
    let patients = places.keys.compactMap { $0 }.sorted()
    try count(opened: patients.count)
    let listed = patients.loading { [library] in try await library.site.series(of: [$0.bytes]) }
    for try await (patient, series) in listed {
      let all = series.filter { Instance($0.central) != nil }
      let counts = [
        Set(all.map(\.central?.studyID)).count, all.count, Int(clamping: all.fileCount),
      ]
      for place in places[patient] ?? [] {
        for (tag, count) in zip(DicomTag.countsOfPatient, counts) {
          rows[place].attributes.set(tag, count)
        }
      }
    }
  }

  private mutating func add(_ candidates: [Match]) async throws {
    var known = candidates.first?.attributes ?? DataSet()
    // If the catalogue lacks an attribute of one series, the files are read.
    for tag in derived.compactMap(\.tag) + [.issuer]
    where candidates.contains(where: { $0.attributes[tag] == nil }) {
      known[tag] = nil
    }
    let listed = query.keys.filter { known[$0.path[0]] != nil }
    let others = query.keys.filter { known[$0.path[0]] == nil && !$0.values.isEmpty }
    let missing = wanted.filter { known[$0] == nil }
    var rows = candidates.filter { listed.match($0.attributes) }
    if !others.isEmpty { rows = try await completed(rows, by: missing, meeting: others) }
    if query.level < .series {
      rows = rows.filter { row in
        let id =
          query.level == .study
          ? Array(row.instance.dicom.studyUid.utf8) : row.series.central?.patientID
        return answered.insert(id ?? []).inserted
      }
    }
    var page = zip(matches..., rows).filter { query.page.contains($0.0) }.map(\.1)
    matches += rows.count
    if others.isEmpty, !missing.isEmpty {
      page = try await completed(page, by: missing, meeting: [])
    }
    for at in page.indices {
      let file = page[at].series.central ?? FileEntry()
      page[at].attributes.showPresentValues(ofPersonOf: file)
      if query.level < .series { page[at].attributes.removeSeries(keeping: wanted) }
    }
    try await take(page)
  }

  /// Adds attributes from the objects, and drops the rows whose objects do not meet the keys.
  private mutating func completed(_ rows: [Match], by tags: [DicomTag], meeting keys: [MatchingKey])
    async throws -> [Match]
  {
    try count(opened: rows.count)
    var found: [FileID: DataSet] = [:]
    // The issuer of a person's alias is compared already, and overrides the one in the file.
    let named = Set(rows.filter { $0.attributes[.issuer] != nil }.map(\.instance.id))
    let keysOfFile = keys.filter { $0.path[0] != .issuer }
    let takesAll = query.includesAll && query.level == .instance
    unreadable += try await HeaderReader.readIntact(of: rows.map(\.instance.id), library) {
      id, object in
      var set = object.dataSet.explicit
      set.describeFrames(storedIn: object.transferSyntax)
      guard (named.contains(id) ? keysOfFile : keys).match(set) else { return }
      // Private attributes and sequences can have megabytes.
      let all = set.elements.filter { takesAll && $0.tag.group % 2 == 0 && $0.tag.vr != .sq }
      found[id] = set.copyInUTF8(of: tags + all.map(\.tag))
    }
    return rows.filter { keys.isEmpty || found[$0.instance.id] != nil }.map { row in
      var row = row
      for element in found[row.instance.id]?.elements ?? [] where row.attributes[element.tag] == nil
      {
        row.attributes[element.tag] = element.value
      }
      for tag in tags where row.attributes[tag] == nil { row.attributes.set(tag, bytes: []) }
      return row
    }
  }

  private mutating func count(opened count: Int) throws(TooWide) {
    opened += count
    guard opened <= query.maximumOpened else { throw Self.tooWide }
  }
}

extension [SeriesEntry] {
  fileprivate var fileCount: UInt64 { reduce(0) { $0.addingClamped($1.files) } }
}

/// The attributes that the catalogue has for each level (PS3.18, tables 10.6.3-3 to 10.6.3-5).
extension DataSet {
  fileprivate init(totalsOf study: [SeriesEntry], withClasses: Bool) {
    func list(_ part: KeyPath<DicomAttributes, String>) -> String {
      Set(study.compactMap { $0.central?.metadata?.dicom?[keyPath: part] }).subtracting([""])
        .sorted().joined(separator: "\\")
    }
    self.init([
      .characterSet: "ISO_IR 192", DicomTag(0x0008, 0x0056, .cs): "ONLINE",
      .modalitiesInStudy: list(\.modality),
      .relatedSeries: "\(study.count)", DicomTag(0x0020, 0x1208, .is): "\(study.fileCount)",
    ])
    if withClasses { set(.classesInStudy, list(\.classUid)) }
  }

  fileprivate func adding(series: SeriesEntry, _ central: Instance) -> DataSet {
    let dicom = central.dicom
    return adding([
      .studyDate: dicom.studyDate, .studyTime: dicom.studyTime, .accession: dicom.accession,
      .referringPhysician: dicom.referringPhysician, .studyDescription: dicom.studyDescription,
      .patientName: dicom.patientName, .patientID: dicom.patientID, .birthDate: dicom.birthDate,
      .sex: dicom.sex, .age: dicom.age, .studyUID: dicom.studyUid, .studyID: dicom.studyID,
      .modality: dicom.modality, .seriesDescription: dicom.seriesDescription,
      .seriesUID: dicom.seriesUid, .seriesNumber: dicom.seriesNumber, .bodyPart: dicom.bodyPart,
      .relatedInstances: "\(series.files)",
    ])
  }

  /// Adds the attributes whose values the catalogue knows.
  fileprivate mutating func add(_ attributes: [Attribute], of file: FileEntry) {
    for attribute in attributes {
      guard let tag = attribute.tag, let values = attribute.values(of: file, isOwn: true) else {
        continue
      }
      set(tag, values.joined(separator: "\\"))
    }
  }

  fileprivate mutating func removeSeries(keeping wanted: [DicomTag]) {
    for tag: DicomTag in [
      .seriesDescription, .bodyPart, .seriesUID, .seriesNumber, .relatedInstances,
    ] where !wanted.contains(tag) { self[tag] = nil }
    // OHIF asks for it with each study.
    self[.modality] = wanted.contains(.modality) ? self[.modalitiesInStudy] : nil
  }

  fileprivate func adding(instance: Instance) -> DataSet {
    let dicom = instance.dicom
    return adding([
      .classUID: dicom.classUid, .instanceUID: dicom.instanceUid,
      .availableSyntax: dicom.transferSyntax,
    ])
  }

  private func adding(_ texts: KeyValuePairs<DicomTag, String>) -> DataSet {
    var set = self
    for (tag, text) in texts { set.set(tag, text) }
    return set
  }

  /// Returns a copy of the given attributes in UTF-8, without long values. The copy shares no
  /// memory with the object.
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
  static let classesInStudy = DicomTag(0x0008, 0x0062, .ui)
  /// The tags of a patient's numbers of studies, series and instances.
  static let countsOfPatient = [0x1200, 0x1202, 0x1204].map { DicomTag(0x0020, $0, .is) }
  package static let availableSyntax = DicomTag(0x0008, 0x3002, .ui)
}
