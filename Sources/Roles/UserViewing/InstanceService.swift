import Base
import Cases
import Dicom
import DicomWeb
import ImagePipeline
import Messages
import PictureReading
import RPC
import SiteMessages
import SiteRules
import UserCore

/// Returns parts and other encodings of DICOM files: their attributes, and their frames.
struct InstanceService: Sendable {
  let access: CaseAccess

  private static let maximumFrames = 1000
  /// The fewest files for which all descriptions of their object are read. For fewer files, that
  /// costs more than it saves.
  private static let fewestFromObject = 8

  private var resources: UserResources { access.resources }
  private var context: CallContext { access.context }

  // MARK: Attributes

  typealias HeadersCall = ServerCall<GetHeadersRequest, GetFileHeader>

  func headers(_ request: GetHeadersRequest, _ call: HeadersCall) async throws {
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
    var numbers: [UInt32] = []
    var known: Set<UInt32> = []
    let series = wider.loading { subject in
      var own: [UInt32] = []
      try await view.forEachSeries(of: subject) { own.append($1) }
      return own
    }
    for try await (_, own) in series { numbers += own.filter { known.insert($0).inserted } }
    var seen: Set<FileID> = []
    try await view.forEachObject(ofSeries: numbers) { object in
      object.common.metadata?.dicom == nil ? nil : try await access.files(of: object.id)
    } _: { object, files in
      guard let files else { return object.visibleFiles }
      for file in files where seen.insert(file.id).inserted {
        try await sendHeader(of: file, to: call)
      }
      return files.count
    }
  }

  private func sendHeaders(of ids: [FileID], to call: HeadersCall) async throws {
    var rest = ids[...]
    while !rest.isEmpty {
      var previous: ObjectID?
      var listed: [FileID: CaseFile] = [:]
      for try await (_, opened) in rest.loading(mayEndEarly: true, described) {
        rest.removeFirst()
        guard let opened else { continue }
        try await sendHeader(of: opened, to: call)
        // The second file of an object suggests that the others follow.
        guard exchange(&previous, with: opened.object) == opened.object,
          min(opened.filesOfObject, rest.count) >= Self.fewestFromObject
        else { continue }
        for file in try await access.files(of: opened.object) { listed[file.id] = file }
        break
      }
      while let file = rest.first.flatMap({ listed[$0] }) {
        rest.removeFirst()
        try await sendHeader(of: file, to: call)
      }
    }
  }

  private func sendHeader(of file: CaseFile, to call: HeadersCall) async throws {
    guard file.metadata.dicom != nil else { return }
    guard file.permit.boxes.isEmpty else {
      return try await sendPaintedHeader(of: file.id, to: call)
    }
    let limit = FileMetadata.maximumHeaderBytes
    let memory = try await resources.filesInMemory.enter(
      sizeBytes: 2 * min(Int(file.metadata.fileBytes), limit), for: context.caller)
    defer { memory.leave() }
    let header = try await access.header(of: file).prefix(limit)
    context.audit(files: [file.id.bytes])
    try await call.send(GetFileHeader(fileID: file.id.bytes, fileBytes: UInt64(header.count)))
    try await call.send(bulk: Array(header))
  }

  /// Sends the start of a painted copy, whose pixels have another encoding than the stored ones.
  private func sendPaintedHeader(of id: FileID, to call: HeadersCall) async throws {
    let copy: CaseFile
    do { copy = try await access.fetch(id, withContent: true) } catch let error as RPCError
      where error.code == .notFound || error.reason == .cannotConvert
    { return }
    defer { copy.memory?.leave() }
    guard case .whole(let bytes) = copy.content else { return }
    let start = Array(bytes.prefix(FileMetadata.maximumHeaderBytes))
    let header = Array(start.prefix(DicomObject.headerBytes(of: start) ?? start.count))
    context.audit(files: [id.bytes])
    try await call.send(GetFileHeader(fileID: id.bytes, fileBytes: UInt64(header.count)))
    try await call.send(bulk: header)
  }

  /// Fetches a file's description. Returns nil if the file is gone or withheld, or if its record
  /// does not open.
  @Sendable private func described(_ id: FileID) async throws -> CaseFile? {
    do {
      return try await access.fetch(id, withContent: false)
    } catch let error as RPCError where error.code == .notFound {
      return nil
    } catch let error as PipelineError where error != .objectUnreadable {
      return nil
    }
  }

  // MARK: Pixels

  func pixels(_ request: GetPixelsRequest, _ call: ServerCall<GetPixelsRequest, PixelsHeader>)
    async throws
  {
    guard let id = FileID(request.fileID),
      (1...Self.maximumFrames).contains(request.frameNumbers.count)
    else { throw RPCError(.invalidArgument, "name a file, and 1 to \(Self.maximumFrames) frames") }
    context.audit(files: [id.bytes])
    var numbers = request.frameNumbers[...]
    try await access.withFrames(of: id) { opened in
      let uids = opened.file.metadata.dicom.map { [$0.studyUid, $0.seriesUid, $0.instanceUid] }
      guard request.uids.isEmpty || request.uids == uids else { throw CaseAccess.unavailable }
      while let number = numbers.first {
        try await send(frame: number, of: opened, uncompressed: request.uncompressed, to: call)
        numbers.removeFirst()
      }
    }
  }

  private func send(
    frame number: UInt32, of both: FramedFile, uncompressed: Bool,
    to call: ServerCall<GetPixelsRequest, PixelsHeader>
  ) async throws {
    let (opened, source) = both
    let missing = RPCError(.noSuchFrame, "the file has no frame \(number)")
    var excerpt = try await source?.file(ofFrame: Int(number) - 1).map { ($0, 0) }
    if source == nil, case .whole(let bytes) = opened.content {
      excerpt = (bytes, Int(number) - 1)
    }
    guard let (file, index) = excerpt,
      let frames = try await compute(
        sizeBytes: file.count, { (try? DicomObject(file)).flatMap(Frames.init) }),
      let stored = frames.stored(index)
    else { throw missing }
    var bytes = stored
    var syntax = frames.transferSyntax
    var memory: AdmissionPass?
    defer { memory?.leave() }
    if frames.isCompressed, uncompressed {
      (bytes, memory) = try await samples(of: file, frames, [UInt32(index)], keepsYBR: true)
      syntax = TransferSyntax.explicitLittleEndian
    }
    try await call.send(PixelsHeader(sizeBytes: UInt64(bytes.count), transferSyntax: syntax))
    try await call.send(bulk: bytes)
  }

  /// Returns the file in Explicit VR Little Endian, and the pass for its memory.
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

  private func samples(
    of file: [UInt8], _ frames: Frames, _ indices: [UInt32], keepsYBR: Bool = false
  ) async throws
    -> ([UInt8], AdmissionPass?)
  {
    guard frames.sampleBytes <= resources.limits.wholeFileBytes / indices.count else {
      throw Self.refusal("the pixels are too large")
    }
    let count = frames.sampleBytes * indices.count
    // The file has its memory already. Waiting at the same gate again could block for ever.
    let memory = try await resources.conversions.enter(sizeBytes: 3 * count, for: context.caller)
    let reading = try await resources.readers.read(
      file, ReadJob(samplesOf: indices, sizeBytes: count, keepsYBR: keepsYBR), for: context.caller)
    guard reading.failure == nil else { throw Self.refusal("\(reading.failure ?? .crashed)") }
    return (reading.samples, memory)
  }

  private static func refusal(_ reason: String) -> RPCError {
    RPCError(.cannotConvert, "the file cannot be returned without compression: \(reason)")
  }
}

extension GetPixelsRequest {
  var terms: AccessTerms { AccessTerms(use: .viewer) }
}
