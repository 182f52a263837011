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

  private static let maximumNamed = 1000
  /// For fewer files, reading all descriptions of their pack costs more than it saves.
  private static let fewestFromPack = 8

  // MARK: Attributes

  typealias HeadsCall = ServerCall<GetHeadersRequest, GetFileHeader>

  func heads(_ call: HeadsCall) async throws {
    let request = try await call.receiveMessage()
    let ids = request.fileIDs.compactMap(FileID.init)
    guard ids.count <= Self.maximumNamed else {
      throw RPCError(.invalidArgument, "at most \(Self.maximumNamed) files can be named")
    }
    guard request.wholeSeries else { return try await sendHeads(of: ids, to: call) }
    let view = CatalogueView(
      index: try await user.currentCatalogue(context), user: user, context: context)
    var sent = Set<UInt32>()
    for id in ids {
      guard let series = try await view.slice(id)?.seriesNumber, sent.insert(series).inserted
      else { continue }
      for (row, isPack) in try await view.images(ofSeries: series) where !row.withheld {
        if isPack {
          try await sendHeads(ofPack: row.fileID, to: call)
        } else if let id = FileID(row.fileID) {
          try await sendHeads(of: [id], to: call)
        }
      }
    }
  }

  private func sendHeads(ofPack id: [UInt8], to call: HeadsCall) async throws {
    let files = Array(try await user.listing.records(ofPack: id, context))
    for at in SeriesGeometry(files.map(\.value.tags.filePlace)).order {
      try await sendHead(of: files[at].value, files[at].key, to: call)
    }
  }

  private func sendHeads(of ids: [FileID], to call: HeadsCall) async throws {
    var pack: [[UInt8]: OpenedRecord] = [:]
    for (at, id) in ids.enumerated() {
      var record = pack[id.bytes]
      if record == nil, let sealed = try await self.record(id) {
        record = try await user.open(sealed, nil).record
        if sealed.packedFile != nil, ids.count - at >= Self.fewestFromPack {
          pack = try await user.listing.records(ofPack: sealed.packID, context)
        }
      }
      if let record { try await sendHead(of: record, id.bytes, to: call) }
    }
  }

  private func sendHead(of record: OpenedRecord, _ id: [UInt8], to call: HeadsCall) async throws {
    guard record.tags.dicom != nil else { return }
    let memory = try await user.imagesInMemory.enter(
      sizeBytes: 2 * min(Int(record.tags.fileBytes), ImageOpener.maximumHeadBytes),
      for: context.caller)
    defer { memory.leave() }
    let head = try await ImageOpener.head(
      of: record, from: user.reads.source(of: id) { [context] in context }
    ).prefix(ImageOpener.maximumHeadBytes)
    context.audit(images: [id])
    try await call.send(GetFileHeader(fileID: id, fileBytes: UInt64(head.count)))
    try await call.send(bulk: Array(head))
  }

  /// Nil if the file is gone or withheld.
  private func record(_ id: FileID) async throws -> ObjectRecord? {
    do {
      let batch = try await SealedBatch(
        [id], 0, withFiles: false, withRemainders: true, for: user, context)
      return batch.records.first { !$0.withheld }
    } catch let error as RPCError where error.code == .notFound { return nil }
  }

  // MARK: Pixels

  func pixels(_ call: ServerCall<GetPixelsRequest, PixelsHeader>) async throws {
    let request = try await call.receiveMessage()
    guard let id = FileID(request.fileID),
      (1...Self.maximumNamed).contains(request.frameNumbers.count)
    else { throw RPCError(.invalidArgument, "name an image, and 1 to \(Self.maximumNamed) frames") }
    context.audit(images: [id.bytes])
    let opened = try await FrameService(user: user).open(id, context)
    defer { opened.memory?.leave() }
    for number in request.frameNumbers {
      let missing = RPCError(.noSuchFrame, "the file has no frame \(number)")
      guard let (file, index) = try await opened.file.excerpt(ofFrame: Int(number) - 1),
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
  func uncompressed(_ opened: ImageUser.Opened) async throws -> ([UInt8], AdmissionPass?) {
    guard case .whole(let file) = opened.file else { throw Self.refusal("the file is too large") }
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
