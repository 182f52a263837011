import Dicom
import ImageEncoder
import Imaging
import Messages
import Similarity
import SiteMessages

/// The code of the confined process `sfmedir-reader`, which decodes files and runs the hash network
/// and the encoder for a daemon. Daemons never call it in their own process.
package struct PictureReader {
  private var model: HashModel?
  private var encoder: VisionTransformer?
  private var textOfPDF: (ArraySlice<UInt8>) -> String = { _ in "" }

  static let maximumIndexed = 64
  static let canvasBytes = ModelInput.canvasSide * ModelInput.canvasSide

  /// Returns the indices of evenly spread frames.
  static func indexed(of count: Int) -> [Int] {
    let chosen = min(count, maximumIndexed)
    return (0..<chosen).map { (2 * $0 + 1) * count / (2 * chosen) }
  }

  /// Frames of several volumes, with the one that the file has as a query.
  fileprivate static func indexed(in file: PictureFile) -> [Int] {
    guard file.frameCount > maximumIndexed, let geometry = file.geometry else {
      return indexed(of: file.frameCount)
    }
    let count = maximumIndexed - 1
    return Set(geometry.keySlices(count...count) + [file.middleFrame]).sorted()
  }

  /// Answers the daemon's requests in the reader's process, until the daemon closes the socket.
  ///
  /// - Parameters:
  ///   - descriptor: the file descriptor of the socket to the daemon.
  ///   - failure: why the process could not confine itself, or nil if it is confined. A failure is
  ///     sent to the daemon, and no request is read.
  ///   - textOfPDF: a function that lists the words of a PDF. It is passed in because only the
  ///     reader's program links its library.
  ///   - unpack: a function that unpacks one archive or compressed file, and returns whether it has
  ///     succeeded. It is passed in for the same reason.
  ///   - finder: the networks that find text, if this program has them.
  package static func serve(
    on descriptor: Int32, failure: String?,
    textOfPDF: @escaping (ArraySlice<UInt8>) -> String = { _ in "" },
    unpack: (UnpackChannel) throws -> Bool = { _ in false }, finder: (any TextFinder)? = nil
  ) throws {
    let socket = ReaderSocket(descriptor: descriptor)
    try socket.send(ReaderReply(failure: failure ?? ""))
    var reader = PictureReader()
    reader.textOfPDF = textOfPDF
    while failure == nil {
      let (request, bulk): (ReaderRequest, [UInt8]) = try socket.receive(maximumBulkBytes: .max)
      if let job = request.unpack {
        let isComplete = try unpack(UnpackChannel(job: job, socket: socket))
        try socket.send(UnpackEvent(step: isComplete ? .finished : .failed))
        continue
      }
      if let job = request.pixels, job.task != .paint {
        try PixelWorker(finder: finder).answer(job, bulk: bulk) { try socket.send($0) }
        continue
      }
      let (reply, result) = reader.answer(request, bulk: bulk)
      try socket.send(reply, bulk: result)
    }
  }

  /// Runs a reader's job on a file in this process, without confinement, for tests and simulations.
  package static func read(_ file: [UInt8], _ job: ReadJob) throws -> Reading {
    guard job.takesAnyBytes || ImageFormat.sniffed(from: file) != nil else {
      return Reading(ofUnknown: file)
    }
    var reader = PictureReader()
    reader.model = job.model
    reader.encoder = job.encoder.map { VisionTransformer($0) }
    let (reply, bulk) = reader.answer(job.request, bulk: file)
    return try Reading(reply, bulk: bulk, of: job)
  }

  private mutating func answer(_ request: ReaderRequest, bulk: [UInt8])
    -> (ReaderReply, bulk: [UInt8])
  {
    var answer = Answer(request: request, model: request.withModel ? model : nil)
    switch request.choice {
    case _ where request.pixels != nil:
      let areas = request.pixels?.boxes.map(PaintedArea.init) ?? []
      do { return (answer.reply, try PaintedArea.paint(areas, in: bulk)) } catch {
        answer.recordFailure(error)
      }
    case .indexed, .middle, .listed:
      answer.read(bulk)
      if request.choice == .indexed, answer.reply.hasNoPicture, let pdf = try? DicomObject(bulk).pdf
      {
        answer.record(PDFText(listing: textOfPDF(pdf)))
      }
    case .document: answer.record(PDFText(listing: textOfPDF(bulk[...])))
    case .samples:
      do throws(ImageError) {
        return (
          answer.reply,
          try PictureFile.samples(
            of: bulk, frames: request.frames.map { Int($0) }, keepsYBR: request.keepsYbr)
        )
      } catch { answer.recordFailure(error) }
    case .encoderInput:
      return (answer.reply, encoder?.tokens(of: bulk).withUnsafeBytes { Array($0) } ?? [])
    case _ where !request.encoder.isEmpty:
      encoder = nil
      do { encoder = VisionTransformer(try EncoderModel(file: bulk)) } catch {
        answer.reply.failure = "\(error)"
      }
    default:
      model = nil
      do {
        model = try HashModel(safetensors: bulk, name: "from the daemon")
      } catch { answer.reply.failure = "\(error)" }
    }
    return (answer.reply, answer.bulk)
  }
}

/// The reply to one request, while it is built.
private struct Answer {
  let request: ReaderRequest
  let model: HashModel?
  var reply = ReaderReply()
  var encoderInputs: [UInt8] = []
  var shownInputs: [UInt8] = []
  var preview: [UInt8] = []

  var bulk: [UInt8] { encoderInputs + preview + (shownInputs == encoderInputs ? [] : shownInputs) }

  mutating func read(_ bytes: [UInt8]) {
    let file: PictureFile
    do { file = try request.isExcerpt ? PictureFile(excerpt: bytes) : PictureFile(bytes) } catch {
      return recordFailure(error)
    }
    let count = file.frameCount
    reply.frameCount = UInt32(clamping: count)
    reply.exclusion = file.exclusion?.rawValue ?? ""
    reply.frameSpacingMicrometres =
      UInt32(exactly: (1000 * (file.frameSpacing ?? 0)).rounded()) ?? 0
    var wanted =
      switch request.choice {
      case .listed: request.frames.map { Int($0) }
      case .indexed where file.exclusion == nil: PictureReader.indexed(in: file)
      default: [file.middleFrame]
      }
    if request.choice == .indexed {
      do {
        let digest = try file.read(frames: wanted, digestKey: request.digestKey) { add($1, at: $0) }
        reply.pixelDigest = digest ?? []
      } catch { recordFailure(error) }
      // The frames behind a damaged one may be intact.
      wanted.removeFirst(reply.frames.count)
    }
    for index in wanted {
      do { add(try file.frame(index), at: index) } catch { recordFailure(error) }
    }
  }

  mutating func recordFailure(_ error: ImageError) {
    var isAbsent = false
    switch error {
    case .truncated, .corrupt: reply.isDamaged = true
    case .noPixels, .noSuchFrame: isAbsent = true
    default: break
    }
    guard reply.failure.isEmpty else { return }
    reply.failure = "\(error)"
    reply.hasNoPicture = isAbsent
  }

  private mutating func add(_ decoded: Frame, at index: Int) {
    var frame = ReaderFrame(
      index: UInt32(index), width: UInt32(decoded.width), height: UInt32(decoded.height),
      storedWidth: UInt32(decoded.storedWidth), storedHeight: UInt32(decoded.storedHeight),
      isDeep: decoded.bitsPerSample > 8, exclusion: decoded.exclusion?.rawValue ?? reply.exclusion)
    if let model, request.choice != .indexed || frame.exclusion.isEmpty {
      describe(decoded.standardised.measured, by: model, in: &frame)
    }
    if model != nil || request.encoderInput != nil, request.choice != .indexed {
      let remarks: [(Bool, PictureRemark)] = [
        (decoded.showsOnlyNoise, .onlyNoise), (decoded.isMosaic, .middleTile),
        (decoded.isTakenForCT, .takenForCt),
      ]
      frame.remarks = remarks.filter(\.0).map(\.1)
    }
    if let input = request.encoderInput {
      let compared = input.pixels(of: decoded.standardised.encoderImage)
      encoderInputs += compared
      if request.encodesAsShown {
        shownInputs += decoded.isStandard ? compared : input.pixels(of: decoded.encoderImage)
      }
    }
    if request.previewSide > 0, reply.frames.isEmpty {
      let made = FramePreview(of: decoded, for: request)
      let shown = made.image
      reply.preview = ReaderPreview(
        width: UInt32(shown.width), height: UInt32(shown.height), isColour: shown.channels > 1,
        isDeep: shown.bitsPerSample > 8, display: made.display)
      preview = shown.samples.withUnsafeBytes { Array($0) }
    }
    reply.frames.append(frame)
  }

  private func describe(_ image: GrayImage, by model: HashModel, in frame: inout ReaderFrame) {
    let fitted = FittedPicture(image)
    frame.canvas = fitted.canvasBytes
    frame.isNearlyConstant = fitted.isNearlyConstant
    frame.outputs = model.outputs(of: image, canvas: fitted.canvas).map(\.bitPattern)
  }
}

extension Answer {
  fileprivate mutating func record(_ document: PDFText) {
    reply.documentText = document.text
    reply.isDocumentPartial = document.isPartial
    reply.isDocumentDraft = document.isDraft
  }
}
