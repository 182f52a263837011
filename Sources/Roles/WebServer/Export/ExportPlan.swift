import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteClient

/// The ids of the series and files of an ``Export``. The plan grants nothing: each read is checked.
struct ExportPlan: Sendable {
  /// One id for each series: its own, or that of the file which a list has.
  private var cases: [[UInt8]] = []
  private var wholeSeries: Set<[UInt8]> = []
  /// The number of stored files in each series.
  private var sizes: [[UInt8]: UInt64] = [:]
  /// The named files of those series that are not exported as a whole.
  private(set) var namedFiles: [[UInt8]: Set<[UInt8]>] = [:]
  private var files: UInt64 = 0
  private(set) var entries: [CaseListEntry] = []
  private(set) var name = "cases"
  let isPseudonymised: Bool
  /// The chosen files that have no pseudonymised form. Until `dropNames` has run, the list has all
  /// named files.
  private(set) var leftOut: [LeftOutFile] = []

  /// The most files of an export, because the manifest and the ZIP directory stay in memory until
  /// the end.
  static let maximumFiles: UInt64 = 100_000
  private static let pageRows = 200
  private static let pageFiles: UInt64 = 2000
  private static let callsAtOnce = 8

  /// Finds the cases of a list, or those that match the filters.
  ///
  /// - Parameter named: ids of any level instead. The id of a file means only that file.
  init(_ context: RequestContext, named: [[UInt8]]? = nil) async throws {
    guard context.site.person.opensFiles else {
      throw Problem(403, "This needs the role reader or researcher.")
    }
    let parameters = try context.parameters(
      ["pseudonymised"] + (named == nil ? Parameters.filters + ["list"] : []))
    isPseudonymised = try parameters.flag("pseudonymised") && !context.site.person.isResearcher
    try await select(named, parameters, context)
    if isPseudonymised { try await dropNames(context.site) }
  }

  /// The cases, in parts whose files one call can list.
  var pages: [[[UInt8]]] {
    var pages: [[[UInt8]]] = []
    var listed = Self.pageFiles
    for id in cases {
      if listed >= Self.pageFiles || pages.last?.count == Self.pageRows {
        pages.append([])
        listed = 0
      }
      pages[pages.count - 1].append(id)
      listed = listed.addingClamped(sizes[id] ?? 1)
    }
    return pages
  }

  /// Reduces the plan to ids, and sorts them. The order of the cases would reveal that of their
  /// true dates.
  private mutating func dropNames(_ site: Site) async throws {
    name = "pseudonymised"
    entries = []
    cases = sizes.keys.sorted { $0.lexicographicallyPrecedes($1) }
    let found = try await pseudonymisedFiles(site)
    leftOut = try await chosenFiles(besides: found, site)
    cases.removeAll { found[$0] == nil }
    for id in cases { namedFiles[id]?.formIntersection(found[id] ?? []) }
    guard !cases.isEmpty || leftOut.isEmpty else {
      let causes = LeftOutFile.lines(for: leftOut).joined(separator: ". ")
      throw Problem(
        409, "All files are left out, because they cannot be pseudonymised. \(causes).",
        advice: "Your administrator can admit some pictures by a rule.")
    }
  }

  /// Returns the chosen files that are not in `found`, which has ids by their series.
  private func chosenFiles(besides found: [[UInt8]: [[UInt8]]], _ site: Site) async throws
    -> [LeftOutFile]
  {
    var chosen = leftOut
    for page in pages {
      let partial = page.filter { id in
        let count = UInt64(found[id]?.count ?? 0)
        return wholeSeries.contains(id) && count < (sizes[id] ?? 0)
      }
      if partial.isEmpty { continue }
      let reply = try await site.list(ListSeriesRequest(withFiles: true, ids: partial))
      chosen += reply.files.map { LeftOutFile($0) }
    }
    var seen: Set<[UInt8]> = Set(found.values.joined())
    let missing = chosen.filter { seen.insert($0.id).inserted }
    return missing.sorted { $0.id.lexicographicallyPrecedes($1.id) }
  }

  /// Returns the ids of the chosen files that have a pseudonymised form, by their series.
  private func pseudonymisedFiles(_ site: Site) async throws -> [[UInt8]: [[UInt8]]] {
    let found = Locked<[[UInt8]: [[UInt8]]]>([:])
    try await withThrowingTaskGroup(of: Void.self) { group in
      for (index, page) in pages.enumerated() {
        if index >= Self.callsAtOnce { try await group.next() }
        group.addTask {
          let reply = try await site.list(ListSeriesRequest(ids: page, pseudonymised: true))
          for file in reply.files where namedFiles[file.seriesID]?.contains(file.fileID) ?? true {
            found.withLock { $0[file.seriesID, default: []].append(file.fileID) }
          }
        }
      }
      try await group.waitForAll()
    }
    return found.withLock { $0 }
  }

  private mutating func select(
    _ named: [[UInt8]]?, _ parameters: Parameters, _ context: RequestContext
  ) async throws {
    if let id = try parameters.text("list") {
      _ = try context.parameters(["list", "pseudonymised"])
      let listID = ListID(prefixOf: try JSONFields.id(id, "list", OpaqueIDKinds.List.byteCount))
      let list = try await context.site.lists(listID).first ?? CaseList()
      name = ExportManifest.safe(list.name, or: name)
      entries = list.entries
      for page in Self.pages(of: entries.map(\.fileID)) {
        for row in try await rows(of: page, context.site) { try add(row, by: row.file.fileID) }
      }
      return
    }
    if let named {
      let fileIDs = named.filter { Subject($0)?.level == .file }
      for page in Self.pages(of: named.filter { Subject($0)?.level != .file }) {
        for row in try await rows(of: page, context.site) { try add(row, by: row.id) }
      }
      for page in Self.pages(of: fileIDs) {
        for row in try await rows(of: page, context.site) { try add(onlyFileOf: row) }
      }
      return
    }
    var request = ListSeriesRequest(filter: try parameters.filter(), limit: UInt32(Self.pageRows))
    repeat {
      let reply = try await context.site.list(request)
      try context.site.requireCurrent()
      for row in reply.series.map(CaseSummary.init) { try add(row, by: row.id) }
      request.after = reply.next
    } while request.after != 0
  }

  /// Returns the series of the ids. Throws unless each id names something that the person may open.
  private func rows(of ids: [[UInt8]], _ site: Site) async throws -> [CaseSummary] {
    let rows = try await site.series(of: ids).map(CaseSummary.init)
    guard Set(ids).isSubset(of: rows.flatMap(\.ids)) else { throw RPCError(.notStored, "") }
    return rows
  }

  private mutating func add(_ row: CaseSummary, by id: [UInt8]) throws {
    guard wholeSeries.insert(row.id).inserted else { return }
    cases.append(id)
    sizes[row.id] = row.series.files
    try count(files: row.series.files)
  }

  /// Adds one file of a series. Call this after all whole series have been added.
  private mutating func add(onlyFileOf row: CaseSummary) throws {
    let series = row.id
    if wholeSeries.contains(series) { return }
    if namedFiles[series] == nil { cases.append(series) }
    sizes[series] = row.series.files
    namedFiles[series, default: []].insert(row.file.fileID)
    if isPseudonymised { leftOut.append(LeftOutFile(row.file)) }
    try count(files: 1)
  }

  private mutating func count(files more: UInt64) throws {
    files = files.addingClamped(more)
    guard files <= Self.maximumFiles else {
      throw Problem(
        413, "An export can have \(Self.maximumFiles) files.", advice: "Export it in parts.")
    }
  }

  private static func pages(of ids: [[UInt8]]) -> [[[UInt8]]] {
    stride(from: 0, to: ids.count, by: pageRows).map { Array(ids[$0...].prefix(pageRows)) }
  }
}

extension CaseSummary {
  var ids: [[UInt8]] { [file.patientID, file.studyID, file.seriesID, file.fileID] }
}
