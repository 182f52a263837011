import Base
import ImagePipeline
import Jobs
import Keys
import Messages
import RPC

/// Opens each changed object of the site, and a steady sample of the others, to detect damage
/// (docs/design/archive.md#health).
actor ObjectOpener {
  /// The parts of one object that have arrived.
  private struct Opening {
    let id: [UInt8]
    let isReplacement: Bool
    var view: CaseView?
    var lastFile: OpenedFile?
    /// The bytes of a replacement's last file until it is complete. `wholeFiles` counts the
    /// complete files.
    var content: [UInt8] = []
    var wholeFiles = 0
    var failure: (any Error)?
  }

  private static let batchSize = 32
  /// The longest queue that a listing may cause, because a listing names all objects.
  private static let maximumListed: UInt64 = 2000
  /// The largest budget of bytes, which bounds the work during a large change. When the budget is
  /// spent, only one file of each object is opened.
  private static let burstBytes = 16 << 20
  private static let bytesPerSecond = 256 << 10
  private static let maximumFileBytes = 512 << 20

  private let site: String
  private let keys: KeySource
  private let master: ServiceClient
  private let damage: DamageAlarm

  /// The objects to open. Each waits a moment, because its embeddings and checks follow.
  private let backlog = JobBacklog<ObjectID>(settling: .seconds(5), capacity: 500_000)
  /// New objects that have replaced others. All their bytes are opened while the old ones exist.
  private var replacements: Set<ObjectID> = []
  private var budgetBytes = ObjectOpener.burstBytes
  private var budgetSeconds: UInt64 = 0

  init(site: String, keys: KeySource, master: ServiceClient, damage: DamageAlarm) {
    self.site = site
    self.keys = keys
    self.master = master
    self.damage = damage
  }

  /// The job that opens the changed objects. One that cannot be read now delays no other.
  nonisolated var job: Job<ObjectID> {
    let pauses = Backoff(first: .seconds(2), longest: .seconds(30))
    return Job(
      "opening", priority: .background, backlog: backlog, batchSize: Self.batchSize,
      retries: JobRetries(pauses: pauses, raisesAlert: true)
    ) { batch in
      let isRetry = batch.failures(of: batch.items[0]) > 0
      for (id, outage) in try await self.open(batch.items) { batch.fail(id, outage) }
      // The objects of a long upload become due one by one, and should share their calls.
      let status = self.backlog.progress
      if !isRetry, batch.items.count < Self.batchSize,
        status.waiting - status.failing > batch.items.count
      {
        try await Runtime.clock.sleep(for: .seconds(2))
      }
    }
  }

  nonisolated var sampleJob: Job<Never> {
    Job("sample", priority: .background, every: .seconds(30), after: .seconds(30)) {
      try await self.openSample()
      return JobStep(done: 1)
    }
  }

  func note(_ changes: [ObjectChange], isListing: Bool, replacements new: [ObjectID]) {
    // An object without a record may be hidden by a forged removal.
    let ids = changes.filter { $0.record?.site ?? site == site }.compactMap {
      ObjectID($0.objectID)
    }
    let room = Self.maximumListed - min(Self.maximumListed, backlog.progress.waiting)
    replacements.formUnion(new.filter(ids.contains))
    backlog.add(isListing ? Array(ids.prefix(Int(room))) : ids)
  }

  /// Opens an object that the master chooses.
  func openSample() async throws {
    if let outage = try await open([]).first?.outage { throw outage }
  }

  /// Fetches and opens the objects. Returns those that cannot be read now. Throws if the call
  /// fails.
  private func open(_ ids: [ObjectID]) async throws -> [(id: ObjectID, outage: any Error)] {
    refillBudget()
    let whole = ids.filter(replacements.contains).map(\.bytes)
    let call = try await master.open(
      MasterCloudMethods.sampleObjects,
      CallOptions(
        timeout: .seconds(whole.isEmpty ? 120 : 1800)))
    try await call.sendLast(
      SampleObjectsRequest(
        objectIDs: ids.map(\.bytes), thoroughBytes: ids.isEmpty ? 1 : UInt64(max(0, budgetBytes)),
        wholeIDs: whole))
    var unread: [(id: ObjectID, outage: any Error)] = []
    var next = try await call.receiveMessage()
    while let first = next {
      var opening = Opening(id: first.objectID, isReplacement: whole.contains(first.objectID))
      while let part = next, part.objectID == opening.id {
        if budgetBytes > 0 { budgetBytes -= part.encodedByteCount }
        if opening.failure == nil { await add(part, to: &opening) }
        next = try await call.receiveMessage()
      }
      if let error = conclude(opening), let id = ObjectID(opening.id) { unread.append((id, error)) }
    }
    replacements.subtract(Set(ids).subtracting(unread.map(\.id)))
    return unread
  }

  private func refillBudget() {
    let now = Runtime.clock.monotonicNanoseconds() / 1_000_000_000
    let seconds = Int(min(now - min(now, budgetSeconds), 3600))
    budgetBytes = min(Self.burstBytes, budgetBytes + seconds * Self.bytesPerSecond)
    budgetSeconds = now
  }

  private func add(_ part: ObjectSample, to opening: inout Opening) async {
    do {
      guard part.problem.isEmpty else {
        throw RPCError(
          part.isDamaged ? .dataLoss : .unavailable, part.problem.shortened(toBytes: 300))
      }
      if let record = part.record { opening.view = try await CaseView(record, keys: keys) }
      guard let view = opening.view, view.id.bytes == opening.id, view.record.site == site else {
        throw PipelineError.foreignRecord("it is not that of the sampled object")
      }
      if opening.isReplacement, !part.content.isEmpty {
        return try await addToWholeFile(part.content, of: &opening)
      }
      let earlier = opening.lastFile
      let ring = keys.ring
      opening.lastFile = try await compute(sizeBytes: part.encodedByteCount) {
        if part.record != nil { try view.verify(recordDigest: part.recordDigest, keys: ring) }
        if !part.content.isEmpty { try earlier?.verify(beginning: part.content) }
        return try part.files.map { try Self.open($0, of: view) }.last ?? earlier
      }
    } catch { opening.failure = error }
  }

  private func addToWholeFile(_ content: [UInt8], of opening: inout Opening) async throws {
    guard let file = opening.lastFile, file.sealedBytes <= Self.maximumFileBytes,
      !file.isLarge(for: Self.maximumFileBytes)
    else { throw PipelineError.malformedRecord("it has a file that no owner writes anew") }
    opening.content += content
    guard opening.content.count >= file.sealedBytes else { return }
    let sealed = exchange(&opening.content, with: [])
    _ = try await compute { try file.decrypt(sealed, permit: file.custodyPermit) }
    opening.wholeFiles += 1
  }

  private static func open(_ file: ObjectFile, of view: CaseView) throws -> OpenedFile {
    guard file.sealed != nil,
      view.record.files.allSatisfy({ $0.number != file.number || $0.fileID == file.fileID })
    else { throw PipelineError.malformedRecord("file \(file.number) has no valid description") }
    return try view.open(file)
  }

  /// Notes damage for the alarm, and returns any other error.
  private func conclude(_ opening: Opening) -> (any Error)? {
    let files = opening.view?.visibleFiles
    let isComplete =
      opening.isReplacement ? opening.wholeFiles == files : opening.lastFile != nil || files == 0
    if opening.failure == nil, isComplete { return nil }
    let error = opening.failure ?? PipelineError.malformedRecord("it came without a file")
    guard RPCError(answering: error).code == .dataLoss else { return error }
    let series = opening.view.map { " of series \($0.lineage.series)" } ?? ""
    let named = opening.view?.record.files.map(\.fileID) ?? []
    damage.note(
      error, of: "object \(Array(opening.id.prefix(16)).hex)\(series)",
      files: [Array(opening.id.prefix(16))] + named.filter { !$0.isEmpty })
    return nil
  }
}
