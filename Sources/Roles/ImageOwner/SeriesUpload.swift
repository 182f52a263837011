import Base
import ImagePipeline
import Keys
import Messages
import RPC

/// Answers `StoreSeries` (docs/formats/pack.md).
///
/// It stores only new instances. The caller sends all other files alone, which replaces, restores
/// or refuses them one by one.
struct SeriesUpload: Sendable {
  let owner: ImageOwner
  let call: ServerCall<StoreSeriesHeader, StoredSeriesFile>

  /// A slice and its place in the header.
  private typealias Arrival = (index: UInt32, slice: Slice)

  private var context: CallContext { call.context }

  func run() async throws {
    let header = try await call.receiveMessage()
    let totalBytes = try check(header)
    owner.uploads.begin()
    defer {
      owner.uploads.end()
      if owner.models.encoder != nil { owner.newImages.signal() }
    }
    // For all files in plain text and encrypted, and for those that are being read.
    let memory = try await owner.imagesInWork.enter(
      sizeBytes: 2 * totalBytes + min(totalBytes, 16 << 20), for: context.caller)
    defer { memory.leave() }
    let arrivals = try await computeStream {
      try await receive(header, from: call.bulkReader(count: totalBytes))
    }
    var instances: Set<[UInt8]> = []
    let firsts = try await unstored(arrivals).filter {
      instances.insert($0.slice.candidate.instanceToken).inserted
    }
    for group in Dictionary(grouping: firsts, by: \.slice.kind).values {
      do { try await store(group, into: header.collection) } catch {
        let failure = RPCError(answering: error)
        // Each file gets any other refusal when it is sent alone.
        if [.unavailable, .deadlineExceeded, .cancelled].contains(failure.code) { throw failure }
      }
    }
  }

  /// Returns the size of all files.
  private func check(_ header: StoreSeriesHeader) throws(RPCError) -> Int {
    let files = header.files
    guard !context.isFromGateway || header.collection.isEmpty && header.labels.isEmpty
    else {
      throw RPCError(.permissionDenied, "a gateway may choose neither a collection nor labels")
    }
    guard (1...ObjectLimits.files).contains(files.count),
      files.allSatisfy({ (1...UInt64(ObjectLimits.fileBytes)).contains($0.fileBytes) }),
      case let total = files.reduce(0, { $0 + Int($1.fileBytes) }), total <= ObjectLimits.bytes
    else {
      throw RPCError(
        .invalidArgument,
        "a call takes 1 to \(ObjectLimits.files) files of up to \(ObjectLimits.fileBytes >> 20) MiB,"
          + " and \(ObjectLimits.bytes >> 20) MiB in all")
    }
    return total
  }

  private func sealer(for collection: String) async throws -> PackSealer {
    try PackSealer(
      ImageSealer(
        owner: owner.identity.node, model: owner.models.model,
        keys: await owner.ring(with: collection), pseudonymises: owner.pseudonymises,
        entropy: owner.entropy))
  }

  /// Reads some files while the next ones arrive.
  private func receive(_ header: StoreSeriesHeader, from bytes: BulkReader) async throws
    -> [Arrival]
  {
    let sealer = try await sealer(for: CollectionName.defaultName)
    return try await withThrowingTaskGroup(of: Arrival?.self) { group in
      var arrivals: [Arrival] = []
      for (index, file) in header.files.enumerated() {
        if index >= min(4, owner.limits.workers), let done = try await group.next() ?? nil {
          arrivals.append(done)
        }
        let content = try await bytes.next(Int(file.fileBytes))
        group.addTask {
          guard
            let plain = try? IncomingFile(
              bytes: content, path: file.fileName, labels: header.labels),
            !plain.isDeflated
          else { return nil }
          let reading = try await owner.readers.read(content, PackSealer.job, for: context.caller)
          return sealer.slice(plain, reading).map { (UInt32(index), $0) }
        }
      }
      for try await case let done? in group { arrivals.append(done) }
      return arrivals.sorted { $0.index < $1.index }
    }
  }

  /// Replies for the files that are stored already, and returns the others.
  private func unstored(_ arrivals: [Arrival]) async throws -> [Arrival] {
    let stored = try await owner.areStored(arrivals.map(\.slice.id.bytes), as: \.fileIDs, context)
    for (arrival, isStored) in zip(arrivals, stored) where isStored {
      try await reply(StoreImageReply(fileID: arrival.slice.id.bytes, existed: true), to: arrival)
    }
    return zip(arrivals, stored).filter { !$1 }.map(\.0)
  }

  private func reply(_ reply: StoreImageReply, to arrival: Arrival) async throws {
    context.audit(images: [reply.fileID])
    try await call.send(StoredSeriesFile(index: arrival.index, reply: reply))
  }

  /// Another upload may take some of the files meanwhile. Then it tries again without them.
  private func store(_ group: [Arrival], into requested: String) async throws {
    let tags = group[0].slice.tags
    let chosen = requested.isEmpty ? owner.rules.collection(for: tags) : requested
    let objection = owner.rules.objection(to: tags, in: chosen)
    let collection = objection == nil ? chosen : CollectionName.defaultName
    var files = group
    for _ in 0..<ImageOwner.attempts where files.count > 1 {
      let question = HasFilesRequest(
        candidates: files.map(\.slice.candidate), studyToken: files[0].slice.studyToken)
      let taken = try await owner.ask(MasterCloudMethods.hasFiles, question, context).stored
      files = zip(files, taken).filter { !$1 }.map(\.0)
      guard files.count > 1 else { return }
      var pack = try await sealer(for: collection).seal(
        files.map(\.slice), into: collection, by: owner.readers)
      guard let answer = try await commit(&pack) else { continue }
      context.audit(detail: "pack \(pack.record.fileID.hex) in \(pack.record.collection)")
      return try await report(files, in: pack.record, answer, objection: objection ?? "")
    }
  }

  /// Nil if the masters know one of its files.
  private func commit(_ pack: inout SealedObject) async throws -> PutObjectReply? {
    let (passes, labelling) = (
      owner.labelPasses.withLock { $0 }, Labelling(owner: owner, context: context)
    )
    pack.record = try await labelling.inheriting(pack.record, tags: pack.tags) ?? pack.record
    for _ in 0..<ImageOwner.attempts {
      do {
        let answer = try await owner.put(pack, replacing: [], context)
        if owner.labelPasses.withLock({ $0 }) != passes {
          try await labelling.inherit(pack.record.fileID, tags: pack.tags)
        }
        return answer
      } catch let refusal as RPCError {
        switch refusal.reason {
        case .keyClosed: try await owner.keys.refresh()
        case .patientWithheld:
          pack.record.withheld = true
          try await owner.withholdStudy(of: pack.record, context)
        case .instanceExists, .imageRemoved: return nil
        default: throw refusal
        }
        pack.record = try await owner.resealed(pack.record, into: pack.record.collection)
      }
    }
    throw ImageOwner.keepsChanging
  }

  private func report(
    _ files: [Arrival], in pack: ObjectRecord, _ answer: PutObjectReply, objection: String
  ) async throws {
    let parts = pack.partBytes.map(UInt64.init)
    let sizes = Dictionary(
      uniqueKeysWithValues: pack.files.enumerated().map {
        ($1.fileID, parts[$0] + parts[pack.files.count + $0])
      })
    for file in files {
      let (id, size) = (file.slice.id.bytes, sizes[file.slice.id.bytes] ?? 0)
      let share = Double(answer.shadowBytes) * Double(size) / Double(pack.sealedBytes)
      let stored = StoreImageReply(
        fileID: id, sealedBytes: size, shadowBytes: UInt64(share), tags: file.slice.tags,
        staysAtSite: objection)
      try await reply(
        answer.existed ? StoreImageReply(fileID: id, existed: true) : stored, to: file)
    }
  }
}
