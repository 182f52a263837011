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

/// Returns parts and other encodings of DICOM files: their attributes, and their frames.
struct InstanceService: Sendable {
  let user: ImageUser
  let context: CallContext
  private let access: CaseAccess

  private static let maximumFrames = 1000
  /// The fewest files for which all descriptions of their object are read. For fewer files, that
  /// costs more than it saves.
  private static let fewestFromObject = 8

  init(user: ImageUser, context: CallContext, use: CaseAccess.Use = .exact) {
    self.user = user
    self.context = context
    access = CaseAccess(user: user, context: context, use: use)
  }

  // MARK: Attributes

  typealias HeadersCall = ServerCall<GetHeadersRequest, GetFileHeader>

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
      object.common.metadata?.dicom == nil ? nil : try await self.files(of: object.id)
    } _: { object, files in
      guard let files else { return object.visibleFiles }
      for file in files where seen.insert(file.description.id).inserted {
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
        guard exchange(&previous, with: opened.view.id) == opened.view.id,
          min(opened.view.visibleFiles, rest.count) >= Self.fewestFromObject
        else { continue }
        for file in try await files(of: opened.view.id) { listed[file.description.id] = file }
        break
      }
      while let file = rest.first.flatMap({ listed[$0] }) {
        rest.removeFirst()
        try await sendHeader(of: file, to: call)
      }
    }
  }

  /// Returns the descriptions of an object's visible files, except those that cannot be opened.
  /// Throws `NotEnoughShadows`.
  private func files(of object: ObjectID) async throws -> [CaseFile] {
    var files: [CaseFile] = []
    for record in try await access.reader.records(of: object) {
      guard record.files.allSatisfy({ $0.sealed != nil }) else {
        throw PipelineError.objectUnreadable.rpcError
      }
      let view = try await CaseView(record, keys: user.keys)
      guard !view.isHeld else { continue }
      let visible = record.files.filter { !view.hidden.contains($0.number) }
      let permits = try await access.decide(visible, in: view)
      files += try await compute {
        zip(visible, permits).compactMap {
          try? CaseFile(view: view, permit: $1.get(), description: view.open($0))
        }
      }
    }
    return files
  }

  private func sendHeader(of opened: CaseFile, to call: HeadersCall) async throws {
    let file = opened.description
    guard file.metadata.dicom != nil else { return }
    guard opened.permit.boxes.isEmpty else {
      return try await sendPaintedHeader(of: file.id, to: call)
    }
    let limit = FileMetadata.maximumHeaderBytes
    let memory = try await user.filesInMemory.enter(
      sizeBytes: 2 * min(Int(file.metadata.fileBytes), limit), for: context.caller)
    defer { memory.leave() }
    let header = try await access.reader.header(of: opened).prefix(limit)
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

  func pixels(_ call: ServerCall<GetPixelsRequest, PixelsHeader>) async throws {
    let request = try await call.receiveMessage()
    guard let id = FileID(request.fileID),
      (1...Self.maximumFrames).contains(request.frameNumbers.count)
    else { throw RPCError(.invalidArgument, "name a file, and 1 to \(Self.maximumFrames) frames") }
    context.audit(files: [id.bytes])
    var numbers = request.frameNumbers[...]
    try await user.openFrames.with(id, access) { opened in
      let uids = opened.file.metadata.dicom.map { [$0.studyUid, $0.seriesUid, $0.instanceUid] }
      guard request.uids.isEmpty || request.uids == uids else { throw CaseAccess.unavailable }
      while let number = numbers.first {
        try await send(frame: number, of: opened, uncompressed: request.uncompressed, to: call)
        numbers.removeFirst()
      }
    }
  }

  private func send(
    frame number: UInt32, of both: OpenFrames.Opened, uncompressed: Bool,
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
    guard frames.sampleBytes <= user.limits.wholeFileBytes / indices.count else {
      throw Self.refusal("the pixels are too large")
    }
    let count = frames.sampleBytes * indices.count
    // The file has its memory already. Waiting at the same gate again could block for ever.
    let memory = try await user.conversions.enter(sizeBytes: 3 * count, for: context.caller)
    let reading = try await user.readers.read(
      file, ReadJob(samplesOf: indices, sizeBytes: count, keepsYBR: keepsYBR), for: context.caller)
    guard reading.failure == nil else { throw Self.refusal("\(reading.failure ?? .crashed)") }
    return (reading.samples, memory)
  }

  private static func refusal(_ reason: String) -> RPCError {
    RPCError(.cannotConvert, "the file cannot be returned without compression: \(reason)")
  }
}
