import Base
import Dicom
import ImagePipeline
import Messages
import RPC
import SiteMessages
import UserCore

/// Answers `GetFile`.
struct FileService {
  let access: CaseAccess

  func serve(_ request: GetFileRequest, _ call: ServerCall<GetFileRequest, GetFileHeader>)
    async throws
  {
    guard let fileID = FileID(request.fileID) else {
      throw RPCError(
        .invalidArgument, "a file id has 16 bytes, but \(request.fileID.count) were given")
    }
    guard request.furtherIDs.count <= Int(ImageUserLimits.maximumCount) else {
      throw RPCError(
        .invalidArgument, "a call may name \(ImageUserLimits.maximumCount) further files")
    }
    call.context.audit(files: [fileID.bytes])
    let further = request.furtherIDs.map(FileID.init).prefix { $0 != nil }
    var rest = ([fileID] + further.compactMap { $0 })[...]
    var ahead = FilesAhead(for: access)
    // The position of the first file that the audit lacks.
    var unaudited = 1
    defer {
      if rest.startIndex > 0, case let unsent = rest.prefix(max(0, unaudited - rest.startIndex)),
        !unsent.isEmpty
      {
        call.context.audit(detail: "not sent: " + unsent.map(\.description).joined(separator: " "))
      }
    }
    while !rest.isEmpty {
      try await ahead.wait(for: rest)
      let batch: SealedBatch
      do {
        batch = try await access.batch(Array(rest), withContents: true)
      } catch  where rest.startIndex > 0 { return }
      defer { batch.memory?.leave() }
      ahead.start(after: batch, of: rest)
      for fetched in batch.files {
        let opened: CaseFile
        let metadata: FileMetadata
        do {
          (opened, metadata) = try await open(fetched, uncompressed: request.uncompressed)
        } catch  where rest.startIndex > 0 { return }
        defer { opened.memory?.leave() }
        let isAudited = rest.startIndex < unaudited
        if !isAudited { call.context.audit(files: [opened.id.bytes]) }
        rest.removeFirst()
        if !isAudited || rest.startIndex == 1 {
          // Each entry of the audit costs a flush, so it also names the files that follow.
          let following = await access.admittedRun(of: rest)
          call.context.audit(files: following.map(\.bytes))
          unaudited = rest.startIndex + following.count
        }
        try await call.send(
          GetFileHeader(
            fileID: opened.id.bytes, site: opened.site, metadata: metadata,
            fileBytes: UInt64(opened.content.byteCount),
            asOfMilliseconds: access.asOf?.milliseconds ?? 0, isPainted: opened.isPainted))
        try await opened.content.forEachPiece { try await call.send(bulk: $0) }
      }
    }
  }

  /// Opens a file, and returns it with the metadata of the bytes that will be sent.
  private func open(_ fetched: FetchedFile, uncompressed: Bool) async throws
    -> (CaseFile, FileMetadata)
  {
    var opened = try await access.open(fetched)
    var metadata = opened.metadata
    if uncompressed, metadata.dicom?.transferSyntax != TransferSyntax.explicitLittleEndian {
      let (file, memory) = try await InstanceService(access: access)
        .uncompressed(opened)
      opened.content = .whole(file)
      opened.memory = memory
      metadata.fileBytes = UInt64(file.count)
      metadata.fileDigest = try await compute { sha256(file) }
    }
    return (opened, metadata)
  }
}

extension GetFileRequest {
  var terms: AccessTerms {
    AccessTerms(
      purpose: purpose, use: recent ? .export : .exact,
      maximumAgeMilliseconds: maximumAgeMilliseconds, readsFrozen: frozen)
  }
}
