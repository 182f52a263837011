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
    let sealed: ObjectRecord
    /// The original file. Empty if only the record was requested.
    var file = PlainFile.whole([])
    /// Released after the file has been sent.
    var memory: AdmissionPass?
  }

  func getFile(_ call: ServerCall<GetFileRequest, GetFileHeader>) async throws {
    let request = try await call.receiveMessage()
    guard let fileID = FileID(request.fileID) else {
      throw RPCError(
        .invalidArgument, "an image id has 16 bytes, but \(request.fileID.count) were given")
    }
    guard request.furtherIDs.count <= Int(ImageUserLimits.maximumCount) else {
      throw RPCError(
        .invalidArgument, "a call may name \(ImageUserLimits.maximumCount) further images")
    }
    call.context.audit(images: [fileID.bytes])
    let further = request.furtherIDs.map(FileID.init).prefix { $0 != nil }
    var rest = ([fileID] + further.compactMap { $0 })[...]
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
        var tags: FileMetadata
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
        if rest.startIndex > 0 { call.context.audit(images: [record.fileID]) }
        rest.removeFirst()
        try await call.send(
          GetFileHeader(
            fileID: record.fileID, owner: opened.record.owner, tags: tags,
            fileBytes: UInt64(opened.file.byteCount)))
        try await opened.file.forEachPiece { try await call.send(bulk: $0) }
      }
    }
  }

  /// Fetches an image's record and, if requested, its original file.
  func fetch(
    _ fileID: FileID, _ maximumAgeMilliseconds: UInt64, withFile: Bool, _ context: CallContext
  ) async throws -> Opened {
    let batch = try await SealedBatch(
      [fileID], maximumAgeMilliseconds, withFiles: withFile, for: self, context)
    var opened = try await open(batch.records[0], batch.images.first)
    opened.memory = batch.memory
    return opened
  }

  /// Decrypts a record, and the image if it is given.
  func open(_ sealed: ObjectRecord, _ image: SealedBatch.Image?) async throws -> Opened {
    let opener = await ImageOpener(for: sealed, keys: keys)
    let record = try opener.open(sealed)
    guard let image else { return Opened(record: record, sealed: sealed) }
    let file = try await opener.file(
      of: record, sealed: image.bytes, from: image.source, wholeFileBytes: limits.wholeFileBytes)
    return Opened(record: record, sealed: sealed, file: file)
  }
}
