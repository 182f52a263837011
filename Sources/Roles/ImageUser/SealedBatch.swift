import Base
import ImagePipeline
import Messages
import RPC

/// One answer of the masters: the first of the requested images, still encrypted.
struct SealedBatch: Sendable {
  struct Image: Sendable {
    /// Nil if it must be fetched from `source`.
    var bytes: [UInt8]?
    let source: SealedSource
  }

  /// In the requested order. Invariant: not empty.
  var records: [ObjectRecord]
  /// One for each record, or none if only records were requested.
  var images: [Image] = []
  /// Counts the images, and the files that are made of them.
  var memory: AdmissionPass?
}

extension SealedBatch {
  /// Fetches as many of the images as one call returns. An error is about the first one.
  init(
    _ ids: [FileID], _ maximumAgeMilliseconds: UInt64, withFiles: Bool,
    withRemainders: Bool = false, for user: ImageUser,
    _ context: CallContext
  ) async throws {
    let request = FetchFilesRequest(
      fileIDs: ids.prefix(FetchBatch.maximumImages).map(\.bytes),
      maximumAgeMilliseconds: maximumAgeMilliseconds, withoutImage: !withFiles,
      withRemainder: withRemainders)
    self = try await user.reads.ask(maximumAgeMilliseconds: maximumAgeMilliseconds, within: context)
    { master in
      let call = try await master.open(MasterCloudMethods.fetchFiles, CallOptions(within: context))
      return try await withTaskExecutorPreference(call.executor) {
        try await call.sendLast(request)
        var batch = try SealedBatch(try await call.receiveMessage(), answering: request)
        if withFiles { try await batch.receiveImages(of: request, from: call, for: user, context) }
        return batch
      }
    }
  }

  private init(_ header: FetchFilesHeader?, answering request: FetchFilesRequest) throws {
    guard let records = header?.records, (1...request.fileIDs.count).contains(records.count) else {
      throw RPCError(.internalError, "the master sent no record of \(request.fileIDs[0].hex)")
    }
    for (record, id) in zip(records, request.fileIDs) where record.fileID != id {
      throw PipelineError.foreignRecord("asked for \(id.hex), got \(record.fileID.hex)")
    }
    self.records = records
  }

  private mutating func receiveImages(
    of request: FetchFilesRequest, from call: ClientCall<FetchFilesRequest, FetchFilesHeader>,
    for user: ImageUser, _ context: CallContext
  ) async throws {
    // Only the sealed tags tell how large a file becomes. One that does not fit begins the next
    // batch.
    var (count, sealedRoom, memoryBytes) = (0, FetchBatch.imageBytes, 0)
    for record in records {
      let opened = try? await ImageOpener(for: record, keys: user.keys).open(record)
      let needed =
        opened?.memoryBytes(for: user.limits.wholeFileBytes)
        ?? Int(min(record.sealedBytes, sealedRoom))
      let fits = record.sealedBytes <= sealedRoom && memoryBytes + needed <= Self.memoryBytes
      guard fits || count == 0 else { break }
      (count, memoryBytes) = (count + 1, memoryBytes + needed)
      guard fits else { break }
      sealedRoom -= record.sealedBytes
    }
    records.removeLast(records.count - count)
    memory = try await user.imagesInMemory.enter(sizeBytes: memoryBytes, for: context.caller)
    for record in records {
      var image = Image(
        source: user.reads.source(
          of: record.fileID, maximumAgeMilliseconds: request.maximumAgeMilliseconds
        ) { context })
      if record.sealedBytes <= FetchBatch.imageBytes {
        image.bytes = try await call.receiveBulk(count: record.sealedBytes, maximum: .max)
      }
      images.append(image)
    }
  }

  private static let memoryBytes = 24 << 20
}
