import Base
import Keys
import Messages
import PictureReading
import RPC
import SiteMessages
import SiteRules

/// Gets the findings of a series for a daemon that has one of its records.
///
/// At level 1 no row can hold findings. This daemon then looks for heads itself, and keeps the
/// result in memory.
package final class FindingsSource: Sendable {
  private let rows: SiteRows
  private let master: ServiceClient
  private let examiner: PixelExaminer
  private let examining = AdmissionGate(name: "heads", places: 1, bytes: 1, queueLimit: 256)
  private let known = Locked<(series: [SeriesID: SeriesFindings], files: Int)>(([:], 0))
  private let level = Locked<(hasRows: Bool, askedAt: Instant?)>((false, nil))

  private static let maximumFiles = 100_000

  /// - Parameter keys: keys that open the site's originals.
  package init(site: String, keys: KeySource, master: ServiceClient, readers: ReaderPool) {
    self.master = master
    rows = SiteRows(site: site, keys: keys, master: master)
    examiner = PixelExaminer(
      keys: keys, master: master, seesText: false, look: PixelExaminer.look(by: readers, with: nil))
  }

  /// Returns the findings of the object's series, or nil if it has none.
  ///
  /// - Parameters:
  ///   - files: the files that the caller asks about.
  ///   - objects: returns the objects of the series, if the caller may not list it by its id.
  package func findings(
    for files: [FileID], in view: CaseView, _ context: CallContext,
    objects: (() async throws -> [ObjectID])? = nil
  ) async throws -> SeriesFindings? {
    guard view.needsFindings else { return nil }
    if let check = view.check { return try await stored(check, of: view.lineage.series, context) }
    guard try await !keepsRows(context) else { return nil }
    guard view.mayLeaveWithoutRows else {
      let unseen = files.map { FileFinding(of: $0, view.summary.common ?? .init(), header: nil) }
      return SeriesFindings(files: unseen.map { $0.declaring(view.summary.common) })
    }
    return try await examined(view.lineage.series, for: files, context) {
      try await objects?().map(\.bytes) ?? [view.lineage.series.bytes]
    }
  }

  /// Returns why the gate keeps one of these files from the learning of a campaign, or nil.
  package func refusalForCampaigns(of files: [FileID], in view: CaseView, _ context: CallContext)
    async throws -> Gate.Refusal?
  {
    let known = try await findings(for: files, in: view, context)
    for file in files.isEmpty ? [nil] : files.map(Optional.some) {
      let verdict = Gate.decide(view.gateCase(of: file, known), for: .campaign)
      if case .failure(let refusal) = verdict { return refusal }
    }
    return nil
  }

  /// Whether the cluster's level allows rows of findings.
  package func keepsRows(_ context: CallContext) async throws -> Bool {
    let last = level.withLock { $0 }
    if last.hasRows || last.askedAt.map({ .now < $0 + .seconds(1) }) == true { return last.hasRows }
    let status = try await ask(MasterCloudMethods.clusterStatus, Empty(), context)
    let hasRows = status.level >= ClusterLevel.ofTypedRows
    level.withLock { $0 = ($0.hasRows || hasRows, .now) }
    return hasRows
  }

  private func stored(_ first: SeriesCheck, of series: SeriesID, _ context: CallContext)
    async throws -> SeriesFindings?
  {
    if first.pages == 0 { return SeriesFindings(first) }
    if var kept = known.withLock({ $0.series[series] }), kept.check.pagesDigest == first.pagesDigest
    {
      kept.check = first
      return kept
    }
    var check = first
    for _ in 0..<3 {
      var pages: [[UInt8]] = []
      for name in check.pageNames(of: series) {
        pages.append(try await read(name, context)?.typedValue ?? [])
      }
      if let findings = SeriesFindings(check, pages: pages) {
        keep(findings, of: series)
        return findings
      }
      // An owner has written the rows after the record was read.
      guard let newer: SeriesCheck = try await read(.check(series), context)?.value() else { break }
      check = newer
    }
    return nil
  }

  private func examined(
    _ series: SeriesID, for files: [FileID], _ context: CallContext,
    names: () async throws -> [[UInt8]]
  ) async throws -> SeriesFindings {
    @Sendable func kept() -> SeriesFindings {
      known.withLock { $0.series[series] } ?? SeriesFindings()
    }
    @Sendable func lacks(_ id: FileID, _ findings: SeriesFindings) -> Bool {
      findings.files[id]?.hasFailed != false
    }
    if case let findings = kept(), !files.contains(where: { lacks($0, findings) }) {
      return findings
    }
    let pass = try await examining.enter(for: context.caller)
    defer { pass.leave() }
    var findings = kept()
    var wanted: [FileID] = []
    for name in try await names() {
      wanted += try await self.files(named: name, context).filter { lacks($0, findings) }
    }
    let new = try await examiner.examine(wanted).files
    findings = SeriesFindings(files: Array(findings.files.values) + new)
    keep(findings, of: series)
    return findings
  }

  private func files(named name: [UInt8], _ context: CallContext) async throws -> [FileID] {
    var request = ListFilesRequest(names: [name])
    var ids: [FileID] = []
    while ids.count < Self.maximumFiles {
      let page = try await ask(MasterCloudMethods.listFiles, request, context)
      ids += page.records.flatMap(\.files).compactMap { FileID($0.fileID) }
      guard page.more, let record = page.records.last, let last = record.files.last else { break }
      request.after = record.listPosition(ofFile: last.number)
    }
    return ids
  }

  private func read(_ name: RowName, _ context: CallContext) async throws -> PlainRow? {
    let answer = try await rows.read(
      ReadRowsRequest(selection: .kind(.typed), id: name.id), context)
    return answer.rows.first { $0.name == name }.flatMap { try? answer.cipher.open($0) }
  }

  private func keep(_ findings: SeriesFindings, of series: SeriesID) {
    let size = findings.files.values.reduce(0) { $0 + 1 + $1.found.count / 2 }
    known.withLock { known in
      if known.files + size > Self.maximumFiles { known = ([:], 0) }
      known.series[series] = findings
      known.files += size
    }
  }

  private func ask<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, _ context: CallContext
  ) async throws -> Reply {
    try await context.retrying {
      try await master.unary(method, request, CallOptions(within: context))
    }
  }
}

extension FileFinding {
  /// Returns the finding of a file that stays because of its attributes, whatever its pixels show.
  fileprivate func declaring(_ metadata: FileMetadata?) -> FileFinding {
    var finding = self
    finding.isHead = metadata?.mayShowFace == true
    return finding
  }
}
