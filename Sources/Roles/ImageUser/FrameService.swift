import Base
import ImagePipeline
import Imaging
import Messages
import PictureReading
import RPC

/// Answers `GetFrame`.
struct FrameService {
  let user: ImageUser

  private static let sides: ClosedRange<UInt32> = 16...4096
  private static let jpegQuality = 82

  func serve(_ call: ServerCall<GetFrameRequest, FrameReply>) async throws {
    let (request, context) = (try await call.receiveMessage(), call.context)
    guard Self.sides.contains(request.side) else {
      throw RPCError(
        .invalidArgument, "the side must be \(Self.sides.lowerBound) to \(Self.sides.upperBound)")
    }
    let place = try await user.decoding.enter(for: context.caller)
    defer { place.leave() }
    let reading = try await read(request, context)
    if request.frameNumber > reading.frameCount, reading.frameCount > 0 {
      throw RPCError(.noSuchFrame, "the file has no frame \(request.frameNumber)")
    }
    let picture = try reading.picture
    guard let image = reading.preview else { throw Unreadable.crashed }
    // A frame can be much larger than its file.
    let memory = try await user.filesInMemory.enter(
      sizeBytes: 4 * image.samples.count, for: context.caller)
    defer { memory.leave() }
    place.leave()
    let bytes = try await compute {
      guard request.withValues else { return Self.file(of: image, reading.display, request) }
      return image.bitsPerSample == 8
        ? image.eightBitSamples : image.samples.withUnsafeBytes { [UInt8]($0) }
    }
    try await call.send(
      FrameReply(
        sizeBytes: UInt64(bytes.count), width: UInt32(image.width), height: UInt32(image.height),
        channels: UInt32(image.channels),
        bits: request.withValues ? UInt32(image.bitsPerSample) : 8,
        displayWidth: UInt32(picture.size.width), displayHeight: UInt32(picture.size.height),
        frameNumber: picture.frame + 1, frames: reading.frameCount, display: reading.display))
    try await call.send(bulk: bytes)
  }

  private static func file(
    of picture: ShownImage, _ display: FrameDisplay, _ request: GetFrameRequest
  ) -> [UInt8] {
    var image = picture
    if request.windowWidth != 0, image.channels == 1 {
      let (slope, intercept) = (
        Double(bitPattern: display.slope), Double(bitPattern: display.intercept)
      )
      let (center, width) = (
        Double(bitPattern: request.windowCenter), Double(bitPattern: request.windowWidth)
      )
      let samples = image.samples.map { sample in
        let share = (Double(sample) * slope + intercept - center) / width + 0.5
        let level = UInt16(share > 0 ? min(share, 1) * 255 + 0.5 : 0)
        return display.inverted ? 255 - level : level
      }
      image = ShownImage(
        width: image.width, height: image.height, channels: 1, bitsPerSample: 8, samples: samples)
    }
    guard request.asPng else {
      let quality = request.quality == 0 ? jpegQuality : min(100, Int(request.quality))
      return JpegEncoder.encode(image, quality: quality)
    }
    guard image.channels == 1 else {
      return PngEncoder.encode(rgb: image.eightBitSamples, width: image.width, height: image.height)
    }
    return PngEncoder.encode(
      GrayImage(
        width: image.width, height: image.height, bitsPerSample: 8,
        samples: image.eightBitSamples.map(UInt16.init)))
  }

  private func read(_ request: GetFrameRequest, _ context: CallContext) async throws -> Reading {
    let job = ReadJob(
      request.frameNumber == 0 ? .middle : .listed,
      frames: request.frameNumber == 0 ? [] : [request.frameNumber - 1],
      previewSide: Int(request.side), withValues: request.withValues || request.windowWidth != 0)
    switch request.picture {
    case .queryID(let id):
      return try await user.withKeptQuery(id, context) {
        try await user.readers.read($0, job, for: context.caller)
      }
    case .id(let bytes):
      let id = try await CatalogueView.file(standingFor: bytes, access(context))
      context.audit(files: [id.bytes])
      let opened = try await open(id, context)
      defer { opened.memory?.leave() }
      return try await user.readers.read(opened.content, job, for: context.caller)
    case nil: break
    }
    throw RPCError(.invalidArgument, "name an id or a kept query")
  }

  private func access(_ context: CallContext) -> CaseAccess {
    CaseAccess(user: user, context: context, showsWithheld: false)
  }

  /// Refuses withheld patients.
  func open(_ id: FileID, _ context: CallContext) async throws -> CaseFile {
    let recent = user.recentFiles.withLock { $0.file(id) }
    // The masters check grants and consent for each frame, also if the file is here.
    let isHere = if case .whole = recent?.file { true } else { false }
    var opened = try await access(context).fetch(id, withContent: !isHere)
    if let copy = recent?.object, copy != opened.view.id {
      // The id names another copy now, perhaps of another site.
      opened.memory?.leave()
      user.recentFiles.withLock { $0.remove(id) }
      return try await access(context).fetch(id, withContent: true)
    }
    if case .large(let earlier) = recent?.file, case .large(let file) = opened.content {
      let outline = earlier.outline.withLock { $0 }
      file.outline.withLock { $0 = outline }
    }
    if let recent, isHere {
      opened.content = recent.file
    } else if opened.metadata.frames > 1 {
      user.recentFiles.withLock { $0.keep(opened.content, as: id, in: opened.view.id) }
    }
    return opened
  }
}

/// Files with several frames that were opened a moment ago. A viewer asks for one frame at a time.
struct RecentFiles {
  private static let (maximumFiles, maximumBytes) = (16, 256 << 20)
  private static let life = Duration.seconds(120)

  /// The oldest first.
  private var entries: [(id: FileID, object: ObjectID, file: PlainFile, end: Instant)] = []

  func file(_ id: FileID) -> (object: ObjectID, file: PlainFile)? {
    entries.first { $0.id == id }.map { ($0.object, $0.file) }
  }

  mutating func keep(_ file: PlainFile, as id: FileID, in object: ObjectID) {
    remove(id)
    entries.append((id, object, file, .now + Self.life))
    while entries.count > Self.maximumFiles
      || entries.reduce(0, { $0 + Self.memoryBytes($1.file) }) > Self.maximumBytes
    { entries.removeFirst() }
  }

  private static func memoryBytes(_ file: PlainFile) -> Int {
    if case .whole(let bytes) = file { bytes.count } else { LargeFile.memoryBytes }
  }

  mutating func remove(_ id: FileID) { entries.removeAll { $0.id == id } }

  mutating func removeExpired() { entries.removeAll { $0.end <= .now } }
}
