import Base
import ImagePipeline
import Messages
import RPC

extension ImageUser {
  /// A decrypted image.
  struct Opened: Sendable {
    let record: OpenedRecord
    /// As the masters sent it.
    let sealed: ImageRecord
    /// The original file. Empty if only the record was requested.
    var file: [UInt8] = []
    /// Released after the file has been sent.
    var memory: AdmissionPass?
    /// Nil if this daemon has not checked the record since its start.
    var match: RecordMatch?
  }

  func getImage(_ call: ServerCall<GetImageRequest, GetImageHeader>) async throws {
    let request = try await call.receiveMessage()
    guard let imageID = ImageID(request.imageID) else {
      throw RPCError(
        .invalidArgument, "an image id has 16 bytes, but \(request.imageID.count) were given")
    }
    call.context.audit(images: [imageID.bytes])
    let opened = try await fetch(
      imageID, request.maximumAgeMilliseconds, withFile: true, call.context)
    defer { opened.memory?.leave() }
    let header = GetImageHeader(
      imageID: imageID.bytes, owner: opened.record.owner, tags: opened.record.tags,
      fileBytes: UInt64(opened.file.count))
    try await call.send(header)
    try await call.send(bulk: opened.file)
  }

  /// Fetches an image's record and, if requested, its original file.
  /// - Parameters:
  ///   - turn: if several images are fetched at once, determines the order in which they take
  ///     memory.
  ///   - opened: receives the record before the original is fetched, because that may fail.
  func fetch(
    _ imageID: ImageID, _ maximumAgeMilliseconds: UInt64, withFile: Bool, _ context: CallContext,
    turn: Turn? = nil, recordOpened opened: (OpenedRecord) -> Void = { _ in }
  ) async throws -> Opened {
    let (sealed, call) = try await ask(
      for: imageID, maximumAgeMilliseconds, withFile: withFile, context)
    let opener = await ImageOpener(for: sealed, keys: keys)
    let record = try opener.open(sealed)
    opened(record)
    guard withFile else {
      return Opened(record: record, sealed: sealed, match: checks.result(for: sealed))
    }
    guard record.sealedBytes <= UInt64(maximumSealedBytes) else {
      throw PipelineError.imageTooLarge(
        sizeBytes: record.sealedBytes, maximumBytes: maximumSealedBytes)
    }
    await turn?.wait()
    // For the encrypted image, its plain form, and the original of a pseudonymised file.
    let memory = try await imagesInMemory.enter(
      sizeBytes: (sealed.sealedRemainder.isEmpty ? 2 : 3) * Int(record.sealedBytes),
      for: context.caller)
    turn?.end()
    let bytes = try await call.receiveBulk(
      count: record.sealedBytes, maximum: maximumSealedBytes)
    let file: [UInt8]
    do { file = try await offload { try opener.file(from: bytes, of: record) } } catch {
      // Only the owner can seal a file that is not the one in its tags.
      if error as? PipelineError == .digestMismatch {
        _ = try await checks.check(sealed, file: [], keys: keys)
      }
      throw error
    }
    return Opened(
      record: record, sealed: sealed, file: file, memory: memory,
      match: try await checks.check(sealed, file: file, keys: keys))
  }

  private func ask(
    for imageID: ImageID, _ maximumAgeMilliseconds: UInt64, withFile: Bool, _ context: CallContext
  ) async throws -> (ImageRecord, ClientCall<FetchImageRequest, FetchImageHeader>) {
    try await reads.ask(maximumAgeMilliseconds: maximumAgeMilliseconds, within: context) { master in
      let call = try await master.open(
        MasterCloudMethods.fetchImage, CallOptions(within: context))
      let request = FetchImageRequest(
        imageID: imageID.bytes, maximumAgeMilliseconds: maximumAgeMilliseconds,
        withoutImage: !withFile)
      try await call.sendLast(request)
      guard let record = try await call.receiveMessage()?.record else {
        throw RPCError(.internalError, "the master sent no record of \(imageID)")
      }
      guard record.imageID == imageID.bytes else {
        throw PipelineError.foreignRecord("asked for \(imageID), got \(record.imageID.hex)")
      }
      return (record, call)
    }
  }
}
