import Base
import Cases
import Messages
import RPC
import SiteMessages

/// The plan of an export: which files it has, and which it leaves out.
///
/// The plan has only ids, and grants nothing. The user's daemon decides again when it is written.
package struct Export: Sendable {
  package enum Selection: Sendable {
    /// Ids of any level. The id of a file means only that file.
    case ids([[UInt8]])
    /// The whole series of the cases of a saved list.
    case list(CaseList)
    case filter(SeriesFilter)
  }

  /// The error that an id names nothing that the person may see.
  package struct UnknownID: Error, RPCErrorConvertible {
    package let id: [UInt8]

    package var rpcError: RPCError { RPCError(.notStored, "nothing has the id \(id.hex)") }
  }

  /// One series of the export.
  struct Part: Sendable {
    let series: [UInt8]
    /// The id by which it is listed: its own, or that of the file which a list has.
    var id: [UInt8]
    let storedFiles: UInt64
    /// The chosen files, or nil if the whole series is chosen.
    var named: Set<[UInt8]>?
    /// The number of diagnoses that the series has for the person who exports.
    var diagnoses = 0

    var files: UInt64 { named.map { UInt64($0.count) } ?? storedFiles }
  }

  private(set) var parts: [Part] = []
  /// The files of a whole site with their series, which the owner has described already.
  private(set) var described: [(row: CaseSummary, file: FileEntry)] = []
  private(set) var entries: [CaseListEntry] = []
  private(set) var purpose = Purpose.browsing
  /// A harmless name for the export.
  package private(set) var name = "cases"
  package private(set) var fileCount: UInt64 = 0
  /// The chosen series and files that no export may have, because their consent is withheld or
  /// unreadable. It is empty for a person who cannot see these patients at all.
  package private(set) var withheld: [Omission] = []
  /// The chosen files that the gate keeps from leaving without names, in the order of their ids.
  package private(set) var notPseudonymised: [Omission] = []

  private var places: [[UInt8]: Int] = [:]
  private var withheldIDs: Set<[UInt8]> = []
  private var maximumFiles = UInt64.max

  private static let pageRows = 200
  private static let pageFiles: UInt64 = 2000
  private static let callsAtOnce = 8
  private static let attemptsWithoutOwner = 4
  static let listingSeconds = 600

  package var isPseudonymised: Bool { purpose == .research }

  /// Plans the export of some cases.
  ///
  /// - Parameters:
  ///   - pseudonymised: whether a reader wants the form that researchers always get.
  ///   - purpose: what the originals are wanted for.
  ///   - maximumFiles: the limit above which `TooWide` is thrown.
  ///   - waiting: gets the number of series whose check of pixels the plan waits for.
  package init(
    _ selection: Selection, pseudonymised: Bool, purpose: Purpose = .browsing,
    maximumFiles: UInt64 = .max, at site: Site, waiting: (UInt64) -> Void = { _ in }
  ) async throws {
    guard site.person.opensFiles else {
      throw RPCError(.permissionDenied, "it needs the role reader or researcher")
    }
    self.maximumFiles = maximumFiles
    let hasNames = !pseudonymised && !site.person.isResearcher
    if hasNames { self.purpose = purpose }
    try await select(selection, at: site.with(purpose: self.purpose))
    if hasNames { return }
    if !site.person.isResearcher { name = "pseudonymised" }
    try await dropNames(at: site.with(purpose: .research), waiting)
  }

  /// Plans the export of a site that leaves or moves, including its withheld patients.
  ///
  /// - Parameter files: all files of the site, as the owner lists them.
  package init(ofSite files: [FileEntry]) {
    purpose = .care
    fileCount = UInt64(files.count)
    let studies = StudiesOfFiles(files)
    let bySeries = Dictionary(grouping: files, by: \.seriesID.hex)
    for (_, series) in bySeries.sorted(by: { $0.key < $1.key }) {
      let opened = series.filter { $0.metadata != nil }
      let central = opened.first { !$0.namesFormerPatient } ?? opened.first ?? series[0]
      let row = studies.summary(of: central)
      described += series.map { (row, $0) }
    }
  }

  /// The series, in groups whose files one call can list.
  var pages: [[Part]] {
    var pages: [[Part]] = []
    var listed = Self.pageFiles
    for part in parts {
      if listed >= Self.pageFiles || pages.last?.count == Self.pageRows {
        pages.append([])
        listed = 0
      }
      pages[pages.count - 1].append(part)
      listed = listed.addingClamped(part.storedFiles)
    }
    return pages
  }

  // MARK: Selecting

  private mutating func select(_ selection: Selection, at site: Site) async throws {
    switch selection {
    case .list(let list):
      name = ExportManifest.safe(list.name, or: name)
      entries = list.entries
      for reply in try await Self.replies(for: entries.map(\.fileID), site) {
        try add(reply) { $0.fileID }
      }
    case .ids(let ids):
      try await site.patients.requireOnePerson(patientIDs: [], ids: ids)
      let wider = ids.filter { Subject($0)?.level != .file }
      for reply in try await Self.replies(for: wider, site) { try add(reply, by: \.seriesKey) }
      for reply in try await Self.replies(for: ids.filter { Subject($0)?.level == .file }, site) {
        try addNamedFiles(of: reply)
      }
    case .filter(let filter):
      try await site.patients.requireOnePerson(patientIDs: filter.patients, ids: filter.ids)
      var request = ListSeriesRequest(filter: filter, limit: 500, withOmissions: true)
      repeat {
        let reply = try await site.list(request)
        try site.requireCurrent()
        try add(reply, by: \.seriesKey)
        request.cursor = reply.nextCursor
      } while !request.cursor.isEmpty
    }
  }

  /// Lists the series of the ids. Throws unless each id names something that the person may know.
  private static func replies(for ids: [[UInt8]], _ site: Site) async throws -> [ListSeriesReply] {
    var replies: [ListSeriesReply] = []
    for start in stride(from: 0, to: ids.count, by: pageRows) {
      let page = Array(ids[start...].prefix(pageRows))
      var reply = try await site.list(
        ListSeriesRequest(ids: page, withOmissions: true), seconds: listingSeconds)
      // Keep only ids and counts, because the labels of many series take much memory.
      reply.items = reply.series.map { series in
        var entry = SeriesEntry(central: series.central, files: series.files)
        entry.central?.metadata = FileMetadata(labels: series.central?.seriesDiagnoses ?? [])
        return ListedItem(item: .series(entry))
      }
      let known = Set(
        reply.series.flatMap { $0.central?.subjectIDs ?? [] }
          + reply.omissions.flatMap(\.subjectIDs))
      if let unknown = page.first(where: { !known.contains($0) }) {
        try site.requireCurrent()
        throw UnknownID(id: unknown)
      }
      replies.append(reply)
    }
    return replies
  }

  /// Adds whole series. `id` returns the id by which a series with this central file is listed.
  private mutating func add(_ reply: ListSeriesReply, by id: (FileEntry) -> [UInt8]) throws {
    for omission in reply.omissions {
      let series = omission.seriesID
      if [.withheld, .unreadable].contains(omission.reason) {
        if withheldIDs.insert(series).inserted { withheld.append(omission) }
      } else if series.isEmpty {
        notPseudonymised.append(omission)
      } else if places[series] == nil {
        // A researcher's series whose pixels are held back. They may only wait for their check.
        places[series] = parts.count
        parts.append(Part(series: series, id: series, storedFiles: omission.files))
      }
    }
    for series in reply.series {
      guard let central = series.central, places[central.seriesKey] == nil else { continue }
      places[central.seriesKey] = parts.count
      parts.append(Part(series: central.seriesKey, id: id(central), storedFiles: series.files))
      parts[parts.count - 1].diagnoses = central.seriesDiagnoses.count
      try count(files: series.files)
    }
  }

  /// Adds single files. All whole series must have been added before.
  private mutating func addNamedFiles(of reply: ListSeriesReply) throws {
    for var omission in reply.omissions where !withheldIDs.contains(omission.seriesID) {
      guard [.withheld, .unreadable].contains(omission.reason) else { continue }
      omission.files = 1
      if withheldIDs.insert(omission.fileID).inserted { withheld.append(omission) }
    }
    for series in reply.series {
      guard let file = series.central else { continue }
      let key = file.seriesKey
      let place = places[key] ?? parts.count
      if place == parts.count {
        places[key] = place
        parts.append(Part(series: key, id: key, storedFiles: series.files, named: []))
        parts[place].diagnoses = file.seriesDiagnoses.count
      }
      if parts[place].named?.insert(file.fileID).inserted == true { try count(files: 1) }
    }
  }

  private mutating func count(files more: UInt64) throws {
    fileCount = fileCount.addingClamped(more)
    guard fileCount <= maximumFiles else {
      throw TooWide(description: "An export can have \(maximumFiles) files. Export it in parts.")
    }
  }

  // MARK: Without names

  /// Keeps the files that have a pseudonymised form, and sorts the series by their ids. The order
  /// of the selection would reveal that of the true dates.
  private mutating func dropNames(at site: Site, _ waiting: (UInt64) -> Void) async throws {
    purpose = .research
    entries = []
    for index in parts.indices { parts[index].id = parts[index].series }
    parts.sort { $0.series.lexicographicallyPrecedes($1.series) }
    var results = try await Self.check(pages, at: site)
    let unchecked = Set(
      results.flatMap(\.omitted).filter { [.unchecked, .checkFailed].contains($0.reason) }
        .map(\.seriesID))
    if !unchecked.isEmpty {
      let targets = parts.filter { unchecked.contains($0.series) }.map {
        SubjectTarget(name: .id($0.series))
      }
      let isDone = try await site.awaitPixelCheck(of: targets, progress: waiting)
      let again = results.indices.filter {
        results[$0].omitted.contains { unchecked.contains($0.seriesID) }
      }
      let pages = pages
      // If no owner has answered, its own job may still be a moment from the end.
      for attempt in 0..<(isDone ? 1 : Self.attemptsWithoutOwner) {
        if attempt > 0 { try await Runtime.clock.sleep(for: .seconds(2)) }
        let new = try await Self.check(again.map { pages[$0] }, at: site)
        for (index, result) in zip(again, new) { results[index] = result }
        if !new.contains(where: { $0.omitted.contains { $0.reason == .unchecked } }) { break }
      }
    }
    parts = results.flatMap(\.kept)
    fileCount = results.reduce(0) { $0 + $1.files }
    notPseudonymised = (notPseudonymised + results.flatMap(\.omitted)).sorted {
      $0.fileID.lexicographicallyPrecedes($1.fileID)
    }
    try count(files: 0)
  }

  private typealias Checked = (kept: [Part], omitted: [Omission], files: UInt64)

  private static func check(_ pages: [[Part]], at site: Site) async throws -> [Checked] {
    let checked = Locked<[Int: Checked]>([:])
    try await withThrowingTaskGroup(of: Void.self) { group in
      for (index, page) in pages.enumerated() {
        if index >= Self.callsAtOnce { try await group.next() }
        group.addTask {
          let result = try await Self.check(page: page, at: site)
          checked.withLock { $0[index] = result }
        }
      }
      try await group.waitForAll()
    }
    return checked.withLock { $0 }.sorted { $0.key < $1.key }.map(\.value)
  }

  /// Asks which of the chosen files have a pseudonymised form. Each other one gets an omission.
  private static func check(page: [Part], at site: Site) async throws -> Checked {
    let reply = try await site.list(
      ListSeriesRequest(ids: page.map(\.id), withOmissions: true), seconds: listingSeconds)
    let listed = Dictionary(grouping: reply.files, by: \.seriesID)
    let explained = Dictionary(grouping: reply.omissions) {
      $0.seriesID.isEmpty ? $0.fileID : $0.seriesID
    }
    var result: Checked = ([], [], 0)
    for var part in page {
      let chosen = part.named
      let found = (listed[part.series] ?? []).map(\.fileID).filter { chosen?.contains($0) ?? true }
      let omitted = (explained[part.series] ?? []).filter {
        chosen == nil || $0.files == 1 && chosen?.contains($0.fileID) == true
      }
      result.omitted += omitted
      result.files += UInt64(found.count)
      let known = UInt64(found.count) + omitted.files
      if known < part.files {
        result.omitted.append(
          Omission(
            cause: "the user's daemon gives no reason; the files may have been removed just now",
            seriesID: part.series, files: part.files - known))
      }
      part.named?.formIntersection(found)
      if !found.isEmpty { result.kept.append(part) }
    }
    return result
  }
}

extension FileEntry {
  /// The id of the file's series, or its own if its record does not open.
  var seriesKey: [UInt8] { seriesID.isEmpty ? fileID : seriesID }

  /// The diagnoses that apply to the file, unless they are its own.
  var seriesDiagnoses: [Label] {
    (metadata?.labels ?? []).filter { $0.key == Label.diagnosis && $0.level != .file }
  }
}
