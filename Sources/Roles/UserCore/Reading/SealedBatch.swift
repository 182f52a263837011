import Base
import Catalogue
import ImagePipeline
import Keys
import Messages
import RPC

/// One answer of the masters: the first of the requested files, with encrypted contents.
package struct SealedBatch: Sendable {
  /// The files in the requested order. Invariant: not empty.
  package internal(set) var files: [FetchedFile] = []
  /// The pass for the memory of the encrypted contents, and of the files that are made of them.
  package private(set) var memory: AdmissionPass?

  private static let memoryBytes = 24 << 20

  /// Fetches as many of the files as one call returns. A thrown error is about the first file.
  init(_ ids: [FileID], withContents: Bool, _ session: ReadSession) async throws {
    let age = session.maximumAgeMilliseconds
    let request = FetchFilesRequest(
      fileIDs: ids.prefix(FetchBatch.maximumFiles).map(\.bytes), maximumAgeMilliseconds: age,
      withoutContent: !withContents, frozen: session.readsFrozen)
    self = try await session.resources.reads.ask(
      maximumAgeMilliseconds: age, within: session.context
    ) {
      master in
      let call = try await master.open(
        MasterCloudMethods.fetchFiles, CallOptions(within: session.context))
      return try await withTaskExecutorPreference(call.executor) {
        try await call.sendLast(request)
        let records = try await call.receiveMessage()?.records ?? []
        var batch = try await SealedBatch(records, answering: request, keys: session.store.keys)
        if withContents { try await batch.receiveContents(from: call, session) }
        return batch
      }
    }
  }

  private init(_ records: [ObjectRecord], answering request: FetchFilesRequest, keys: KeySource)
    async throws
  {
    let named = records.flatMap(\.files)
    guard (1...request.fileIDs.count).contains(named.count) else {
      throw RPCError(.internalError, "the master sent no record of \(request.fileIDs[0].hex)")
    }
    for (file, id) in zip(named, request.fileIDs) where file.fileID != id {
      throw PipelineError.foreignRecord(
        "asked for \(id.hex), got \(Array(file.fileID.prefix(16)).hex)")
    }
    for record in records where !record.files.isEmpty {
      let ring = await keys.ring(opening: record.rows, at: record.site)
      let view = Result { () throws(PipelineError) in try CaseView(record, keys: ring) }
      files += record.files.map { FetchedFile($0, in: view, wantsContent: !request.withoutContent) }
    }
  }

  /// Creates a batch of one file whose content the cache has, or that is read by ranges.
  init(_ file: FetchedFile, _ session: ReadSession) async throws {
    files = [file]
    guard file.wantsContent else { return }
    memory = try await session.resources.filesInMemory.enter(
      sizeBytes: (try? file.description.get().memoryBytes(
        for: session.resources.limits.wholeFileBytes))
        ?? 0, for: session.context.caller)
  }

  private mutating func receiveContents(
    from call: ClientCall<FetchFilesRequest, FetchFilesHeader>, _ session: ReadSession
  ) async throws {
    // Only its description tells how large a file becomes. One that does not fit begins the next
    // batch.
    var count = 0
    var sealedRoom = FetchBatch.contentBytes
    var memoryBytes = 0
    var largest = 0
    for fetched in files {
      let sealedBytes = fetched.file.sealedBytes
      let stated = try? fetched.description.get().memoryBytes(
        for: session.resources.limits.wholeFileBytes)
      let needed = stated ?? Int(min(sealedBytes, sealedRoom))
      largest = max(largest, needed)
      // Only a few files are open at a time.
      let total = min(
        memoryBytes + needed, Int(FetchBatch.contentBytes) + ImageUserLimits.resultsInWork * largest
      )
      let fits = sealedBytes <= sealedRoom && total <= Self.memoryBytes
      guard fits || count == 0 else { break }
      count += 1
      memoryBytes = total
      guard fits else { break }
      sealedRoom -= sealedBytes
    }
    files.removeLast(files.count - count)
    memory = try await session.resources.filesInMemory.enter(
      sizeBytes: memoryBytes, for: session.context.caller)
    for at in files.indices where files[at].file.sealedBytes <= FetchBatch.contentBytes {
      files[at].content = try await call.receiveBulk(
        count: files[at].file.sealedBytes, maximum: .max)
    }
  }
}

/// A file of a batch. ``CaseAccess`` admits and decrypts it.
package struct FetchedFile: Sendable {
  let file: ObjectFile
  let view: Result<CaseView, PipelineError>
  let description: Result<OpenedFile, PipelineError>
  let wantsContent: Bool
  /// The encrypted content, or nil if the cache has it or it must be fetched by ranges.
  var content: [UInt8]?
  /// The cache's revision from before the masters were asked, or nil if they were not.
  var revision: UInt64?

  init(_ file: ObjectFile, in view: Result<CaseView, PipelineError>, wantsContent: Bool) {
    self.file = file
    self.view = view
    self.wantsContent = wantsContent
    description = Result { () throws(PipelineError) in try view.get().open(file) }
  }

  /// Returns whether this is the copy that a catalogue means, or its successor in an object that
  /// was written anew. Throws if the record does not open.
  package func isCopy(of known: CatalogueFile) throws(PipelineError) -> Bool {
    let view = try view.get()
    if view.id == known.object { return file.number == known.number }
    return !view.record.fileDelays.isEmpty && view.record.site == known.entry.site
      && view.lineage.series.bytes == known.entry.seriesID
  }
}
