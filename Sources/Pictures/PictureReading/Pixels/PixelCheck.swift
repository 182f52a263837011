import Base
import Imaging
import Messages
import SiteMessages

/// Looks for text and heads in the files of one series (docs/use/review.md#the-check-of-pixels).
/// Confined processes of low priority do the work, outside the queues of uploads.
///
/// Its methods throw only if the machine fails. A fault of a file becomes that file's finding.
public struct PixelCheck: Sendable {
  /// The version of the method. Raise it if stored files must be checked again.
  public static let method: UInt32 = 1

  /// A file, or one frame of a large file.
  private struct Part: Sendable {
    let bytes: [UInt8]
    /// The index of the file's finding.
    let file: Int
    let excerptFrame: UInt32?
  }

  /// What has arrived about one part.
  private struct Progress: Sendable {
    var finding = PixelFinding(frameCount: 0)
    var frames: UInt32 = 0
    var heads = HeadCount()
  }

  private let readers: ReaderPool
  private let detector: TextDetector?
  private var waiting: [Part] = []
  private var waitingBytes = 0
  private var findings: [PixelFinding] = []
  private var heads = HeadCount()

  /// The size of a job. Only the detector gains from long stacks of slices; a small job reuses the
  /// memory of the one before.
  private var maximumBytes: Int { detector == nil ? 4 << 20 : 64 << 20 }
  private static let maximumParts = 256

  /// Creates a check. Without a detector, it looks only for heads.
  public init(readers: ReaderPool, detector: TextDetector?) {
    self.readers = readers
    self.detector = detector
  }

  /// Adds a file. The check is much cheaper if the slices of a volume come in their order.
  public mutating func add(_ file: [UInt8]) async throws {
    findings.append(PixelFinding())
    try await add(Part(bytes: file, file: findings.count - 1, excerptFrame: nil))
  }

  /// Adds the next frame of a large DICOM file, as its header with the pixels of that frame. Frame
  /// 0 begins a file.
  public mutating func add(excerpt: [UInt8], frame: Int) async throws {
    if frame == 0 { findings.append(PixelFinding()) }
    precondition(!findings.isEmpty, "a file begins with frame 0, not \(frame)")
    try await add(Part(bytes: excerpt, file: findings.count - 1, excerptFrame: UInt32(frame)))
  }

  /// Returns the findings, one for each file in the order in which they were added.
  public mutating func finish() async throws -> [PixelFinding] {
    try await check(waiting.count)
    for at in findings.indices {
      findings[at].isHead = heads.isHead
      findings[at].joinRepeatedBoxes()
    }
    return findings
  }

  private mutating func add(_ part: Part) async throws {
    waiting.append(part)
    waitingBytes += part.bytes.count
    guard waitingBytes > maximumBytes || waiting.count > Self.maximumParts else { return }
    // Some parts stay, because a last job of a few slices would look at each in full.
    try await check(waiting.count - waiting.count / 8)
  }

  private mutating func check(_ count: Int) async throws {
    var rest = waiting.prefix(count)
    while !rest.isEmpty {
      let results = try await results(ofFirst: Array(rest))
      for (part, result) in zip(rest, results) { record(result, of: part) }
      rest = rest.dropFirst(results.count)
    }
    waiting.removeFirst(count)
    waitingBytes = waiting.reduce(0) { $0 + $1.bytes.count }
  }

  private mutating func record(_ result: Progress, of part: Part) {
    heads.add(result.heads)
    var finding = findings[part.file]
    if let frame = part.excerptFrame, frame > 0, result.finding.unchecked == nil {
      let boxes = result.finding.boxes
      finding.add(
        PixelFrame(
          width: boxes.first?.frameWidth ?? 0, height: boxes.first?.frameHeight ?? 0,
          boxes: boxes.compactMap(\.region), isDocument: result.finding.isDocument), at: frame)
    } else if finding.unchecked == nil {
      finding = result.finding
    }
    findings[part.file] = finding
  }

  /// Returns the results of one or more parts from the start. If a part ends its reader, the
  /// results stop before it, so that it is the first one of the next job.
  private func results(ofFirst parts: [Part]) async throws -> [Progress] {
    let job = PixelJob(
      task: detector == nil ? .findHeads : .findAll,
      parts: parts.map {
        PixelPart(
          sizeBytes: UInt32($0.bytes.count), isExcerpt: $0.excerptFrame != nil,
          firstFrame: $0.excerptFrame ?? 0)
      })
    let state = Locked((done: [Progress](), current: Progress()))
    let failure = try await readers.check(job, files: parts.map(\.bytes), with: detector) {
      state.withLock { state in
        state.current = Progress()
        return state.done.isEmpty
      }
    } receive: { reply in
      try state.withLock { state in
        let number = state.done.count
        guard reply.isLast == (number == parts.count), reply.isLast || reply.part == number else {
          throw ReaderSocket.Failure.malformed
        }
        if !reply.isLast, try Self.add(reply, of: parts[number], to: &state.current) {
          state.done.append(exchange(&state.current, with: Progress()))
        }
      }
    }
    let done = state.withLock { $0.done }
    guard done.isEmpty else { return done }
    return [Progress(finding: PixelFinding(unchecked: "\(failure ?? .crashed)", frameCount: 0))]
  }

  /// Checks a reply, because a file may have taken over the reader. Returns whether the part ends.
  private static func add(_ reply: PixelReply, of part: Part, to progress: inout Progress) throws
    -> Bool
  {
    guard reply.failure.isEmpty else {
      progress.finding = PixelFinding(
        unchecked: ReaderReply(failure: reply.failure).failureText,
        frameCount: progress.finding.frameCount)
      return true
    }
    guard let frame = reply.frame, reply.frameCount > progress.frames,
      reply.frameCount <= ImageLimits.default.maximumTotalPixels,
      progress.frames == 0 || reply.frameCount == progress.finding.frameCount,
      [frame.width, frame.height].allSatisfy({ $0 > 0 && $0 <= 1 << 20 }),
      frame.boxes.count <= PixelFinding.maximumBoxes,
      frame.boxes.allSatisfy({
        Int($0.x) + Int($0.width) <= frame.width && Int($0.y) + Int($0.height) <= frame.height
      })
    else { throw ReaderSocket.Failure.malformed }
    progress.finding.frameCount = reply.frameCount
    progress.finding.add(frame, at: part.excerptFrame ?? progress.frames)
    progress.frames += 1
    if !frame.isEmpty { progress.heads.add(percent: frame.headPercent) }
    return part.excerptFrame != nil || progress.frames == reply.frameCount
  }
}

/// The frames that show something, and those of them that look like a head.
private struct HeadCount {
  private var frames = 0
  private var heads = 0
  /// The frames that may be a head or a limb.
  private var doubts = 0

  /// A single slice of a long trunk may look like a head. A real one has a tenth of the slices even
  /// if the whole body was scanned. If there are few slices, one in doubt is enough.
  var isHead: Bool {
    frames < 8 ? heads + doubts > 0 : heads >= max(min(3, frames / 8), frames / 30)
  }

  mutating func add(percent: UInt32) {
    frames += 1
    if percent >= 50 { heads += 1 } else if percent > 0 { doubts += 1 }
  }

  mutating func add(_ other: HeadCount) {
    frames += other.frames
    heads += other.heads
    doubts += other.doubts
  }
}
