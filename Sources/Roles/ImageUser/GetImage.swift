import Base
import Dicom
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
    var file = PlainFile.whole([])
    /// Released after the file has been sent.
    var memory: AdmissionPass?
  }

  func getImage(_ call: ServerCall<GetImageRequest, GetImageHeader>) async throws {
    let request = try await call.receiveMessage()
    guard let imageID = ImageID(request.imageID) else {
      throw RPCError(
        .invalidArgument, "an image id has 16 bytes, but \(request.imageID.count) were given")
    }
    guard request.furtherIDs.count <= Int(ImageUserLimits.maximumCount) else {
      throw RPCError(
        .invalidArgument, "a call may name \(ImageUserLimits.maximumCount) further images")
    }
    call.context.audit(images: [imageID.bytes])
    let further = request.furtherIDs.map(ImageID.init).prefix { $0 != nil }
    var rest = ([imageID] + further.compactMap { $0 })[...]
    while !rest.isEmpty {
      let (isFirst, age) = (rest.startIndex == 0, request.maximumAgeMilliseconds)
      let batch: SealedBatch
      do {
        batch = try await SealedBatch(Array(rest), age, withFiles: true, for: self, call.context)
      } catch  where !isFirst {
        return
      }
      defer { batch.memory?.leave() }
      for (record, image) in zip(batch.records, batch.images) {
        var opened: Opened
        var tags: ImageTags
        do {
          opened = try await open(record, image)
          tags = opened.record.tags
          if request.uncompressed, tags.dicom?.transferSyntax != TransferSyntax.explicitLittleEndian
          {
            let (file, memory) = try await InstanceService(user: self, context: call.context)
              .uncompressed(opened)
            (opened.file, opened.memory) = (.whole(file), memory)
            (tags.fileBytes, tags.fileDigest) = (
              UInt64(file.count), try await compute { sha256(file) }
            )
          }
        } catch  where rest.startIndex > 0 { return }
        defer { opened.memory?.leave() }
        if rest.startIndex > 0 { call.context.audit(images: [record.imageID]) }
        rest.removeFirst()
        try await call.send(
          GetImageHeader(
            imageID: record.imageID, owner: opened.record.owner, tags: tags,
            fileBytes: UInt64(opened.file.byteCount)))
        try await opened.file.forEachPiece { try await call.send(bulk: $0) }
      }
    }
  }

  /// Fetches an image's record and, if requested, its original file.
  func fetch(
    _ imageID: ImageID, _ maximumAgeMilliseconds: UInt64, withFile: Bool, _ context: CallContext
  ) async throws -> Opened {
    let batch = try await SealedBatch(
      [imageID], maximumAgeMilliseconds, withFiles: withFile, for: self, context)
    var opened = try await open(batch.records[0], batch.images.first)
    opened.memory = batch.memory
    return opened
  }

  /// Decrypts a record, and the image if it is given.
  func open(_ sealed: ImageRecord, _ image: SealedBatch.Image?) async throws -> Opened {
    let opener = await ImageOpener(for: sealed, keys: keys)
    let record = try opener.open(sealed)
    guard let image else { return Opened(record: record, sealed: sealed) }
    let file = try await opener.file(
      of: record, sealed: image.bytes, from: image.source, wholeFileBytes: limits.wholeFileBytes)
    return Opened(record: record, sealed: sealed, file: file)
  }
}
