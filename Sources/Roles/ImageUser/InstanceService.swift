import Base
import Dicom
import DicomWeb
import ImagePipeline
import Messages
import PictureReading
import RPC

/// Returns parts and other encodings of DICOM files: their attributes, and their frames.
struct InstanceService {
  let user: ImageUser
  let context: CallContext

  private static let maximumFrames = 1000
  /// For fewer files, reading all descriptions of their object costs more than it saves.
  private static let fewestFromObject = 8

  // MARK: Attributes

  typealias HeadersCall = ServerCall<GetHeadersRequest, GetFileHeader>

  private var access: CaseAccess { CaseAccess(user: user, context: context, showsWithheld: false) }

  func headers(_ call: HeadersCall) async throws {
    let request = try await call.receiveMessage()
    var files: [FileID] = []
    var wider: [Subject] = []
    for subject in try CatalogueView.subjects(request.fileIDs) {
      if case .file(let id) = subject, !request.wholeSeries {
        files.append(id)
      } else {
        wider.append(subject)
      }
    }
    try await sendHeaders(of: files, to: call)
    if wider.isEmpty { return }
    let view = try await CatalogueView(current: access)
    var sent = Set<UInt32>()
    for subject in wider {
      try await view.forEachSeries(of: subject) { _, number in
        guard sent.insert(number).inserted else { return }
        var seen: Set<FileID> = []
        try await view.forEachObject(ofSeries: number) { object in
          guard object.common.metadata?.dicom != nil else { return object.visibleFiles }
          let files = try await user.listing.files(of: object.id, context)
          for file in files where seen.insert(file.id).inserted {
            try await sendHeader(of: file, in: object.id, to: call)
          }
          return files.count
        }
      }
    }
  }

  private func sendHeaders(of ids: [FileID], to call: HeadersCall) async throws {
    var last: (object: ObjectID, files: [OpenedFile])?
    for (at, id) in ids.enumerated() {
      if let last, let file = last.files.first(where: { $0.id == id }) {
        try await sendHeader(of: file, in: last.object, to: call)
      } else if let opened = try await described(id) {
        let object = opened.view.id
        try await sendHeader(of: opened.description, in: object, to: call)
        if min(opened.view.visibleFiles, ids.count - at) >= Self.fewestFromObject {
          last = (object, try await user.listing.files(of: object, context))
        }
      }
    }
  }

  private func sendHeader(of file: OpenedFile, in object: ObjectID, to call: HeadersCall)
    async throws
  {
    guard file.metadata.dicom != nil else { return }
    let limit = OpenedFile.maximumHeaderBytes
    let memory = try await user.filesInMemory.enter(
      sizeBytes: 2 * min(Int(file.metadata.fileBytes), limit), for: context.caller)
    defer { memory.leave() }
    let header = try await file.header(from: access.source(of: file.id, in: object)).prefix(limit)
    context.audit(files: [file.id.bytes])
    try await call.send(GetFileHeader(fileID: file.id.bytes, fileBytes: UInt64(header.count)))
    try await call.send(bulk: Array(header))
  }

  /// Returns nil if the file is gone or withheld, or if its record does not open.
  private func described(_ id: FileID) async throws -> CaseFile? {
    do {
      return try await access.fetch(id, withContent: false)
    } catch let error as RPCError where error.code == .notFound {
      return nil
    } catch let error as PipelineError where error != .objectUnreadable {
      return nil
    }
  }

  // MARK: Pixels

  func pixels(_ call: ServerCall<GetPixelsRequest, PixelsHeader>) async throws {
    let request = try await call.receiveMessage()
    guard let id = FileID(request.fileID),
      (1...Self.maximumFrames).contains(request.frameNumbers.count)
    else { throw RPCError(.invalidArgument, "name a file, and 1 to \(Self.maximumFrames) frames") }
    context.audit(files: [id.bytes])
    let opened = try await FrameService(user: user).open(id, context)
    defer { opened.memory?.leave() }
    for number in request.frameNumbers {
      let missing = RPCError(.noSuchFrame, "the file has no frame \(number)")
      guard let (file, index) = try await opened.content.excerpt(ofFrame: Int(number) - 1),
        let frames = try await compute(
          sizeBytes: file.count, { (try? DicomObject(file)).flatMap(Frames.init) }),
        let stored = frames.stored(index)
      else { throw missing }
      var (bytes, syntax) = (stored, frames.transferSyntax)
      var memory: AdmissionPass?
      defer { memory?.leave() }
      if frames.isCompressed, request.uncompressed {
        (bytes, memory) = try await samples(of: file, frames, [UInt32(index)])
        syntax = TransferSyntax.explicitLittleEndian
      }
      try await call.send(PixelsHeader(sizeBytes: UInt64(bytes.count), transferSyntax: syntax))
      try await call.send(bulk: bytes)
    }
  }

  /// The file in Explicit VR Little Endian, and the pass for its memory.
  func uncompressed(_ opened: CaseFile) async throws -> ([UInt8], AdmissionPass?) {
    guard case .whole(let file) = opened.content else {
      throw Self.refusal("the file is too large")
    }
    let object = try await compute { try? DicomObject(file) }
    guard let object, TransferSyntax.isReadable(object.transferSyntax) else {
      throw Self.refusal("the file is damaged, or its transfer syntax is unknown")
    }
    guard let frames = Frames(object), frames.isCompressed else {
      guard object.damage == nil else { throw Self.refusal("the file is damaged") }
      return (try await compute { object.dataSet.explicit.file() }, nil)
    }
    let (samples, memory) = try await samples(of: file, frames, Array(0..<UInt32(frames.count)))
    return (try await compute { frames.file(withSamples: samples) }, memory)
  }

  private func samples(of file: [UInt8], _ frames: Frames, _ indices: [UInt32]) async throws
    -> ([UInt8], AdmissionPass?)
  {
    guard frames.sampleBytes <= user.limits.wholeFileBytes / indices.count else {
      throw Self.refusal("the pixels are too large")
    }
    let count = frames.sampleBytes * indices.count
    // The file has its memory already. Waiting at the same gate again could block for ever.
    let memory = try await user.conversions.enter(sizeBytes: 3 * count, for: context.caller)
    let reading = try await user.readers.read(
      file, ReadJob(samplesOf: indices, sizeBytes: count), for: context.caller)
    guard reading.failure == nil else { throw Self.refusal("\(reading.failure ?? .crashed)") }
    return (reading.samples, memory)
  }

  private static func refusal(_ reason: String) -> RPCError {
    RPCError(.cannotConvert, "the file cannot be returned without compression: \(reason)")
  }
}
