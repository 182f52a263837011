import Imaging
import Messages
import SiteMessages

/// The text in one layer of a frame.
package struct FoundText {
  /// The areas with text, in the layer's pixels.
  package var boxes: [PictureRegion]
  package var isDocument: Bool

  package init(boxes: [PictureRegion], isDocument: Bool) {
    self.boxes = boxes
    self.isDocument = isDocument
  }
}

/// The networks that find text. Only `sfmedir-detector` links their library.
package protocol TextFinder {
  func load(_ files: [[UInt8]]) throws

  /// Looks at a layer of a frame.
  ///
  /// - Parameters:
  ///   - stack: the number of the layer in its frame.
  ///   - continues: whether the last layer with this number may be the neighbouring slice.
  func find(in layer: ShownImage, stack: Int, continues: Bool) throws -> FoundText
}

/// The part of a confined reader that checks pixels.
struct PixelWorker {
  let finder: (any TextFinder)?

  /// The fewest frames of a job from which on only their differences are searched for text.
  private static let leastStackFrames = 8

  private struct Failure: Error, CustomStringConvertible {
    let description: String
  }

  /// Runs a job that loads or checks, and passes each reply to `send`.
  func answer(_ job: PixelJob, bulk: [UInt8], send: (PixelReply) throws -> Void) throws {
    var rest = bulk[...]
    func next(_ part: PixelPart) -> [UInt8] {
      defer { rest = rest.dropFirst(Int(part.sizeBytes)) }
      return Array(rest.prefix(Int(part.sizeBytes)))
    }
    var last = PixelReply(isLast: true)
    if job.task != .findHeads, finder == nil {
      last.failure = "this program has no text detector"
    } else if job.task == .load {
      do { try finder?.load(job.parts.map(next)) } catch { last.failure = "\(error)" }
    } else {
      for (number, part) in job.parts.enumerated() {
        try check(next(part), number, of: job, send: send)
      }
    }
    try send(last)
  }

  private func check(
    _ bytes: [UInt8], _ number: Int, of job: PixelJob, send: (PixelReply) throws -> Void
  ) throws {
    let part = job.parts[number]
    var reply = PixelReply(part: UInt32(number))
    do {
      let file = try part.isExcerpt ? PictureFile(excerpt: bytes) : PictureFile(bytes)
      reply.frameCount = UInt32(clamping: file.frameCount)
      let first = Int(part.firstFrame)
      let isStack = max(job.parts.count, file.frameCount) >= Self.leastStackFrames
      for index in part.isExcerpt ? first..<first + 1 : 0..<file.frameCount {
        // The first frame of a job never depends on what the process has seen before.
        let continues = isStack && (number > 0 || index > first)
        reply.frame = try look(
          at: index, of: file, with: job.task == .findAll ? finder : nil, continues: continues)
        try send(reply)
      }
    } catch  where !(error is ReaderSocket.Failure) {
      try send(PixelReply(failure: "\(error)", part: reply.part))
    }
  }

  private func look(
    at index: Int, of file: PictureFile, with finder: (any TextFinder)?, continues: Bool
  ) throws -> PixelFrame {
    let (frame, layers) = try finder == nil ? (file.frame(index), []) : file.layers(ofFrame: index)
    let head = frame.headLikeness
    var result = PixelFrame(
      width: UInt32(frame.width), height: UInt32(frame.height),
      headPercent: UInt32(100 * (head ?? 0)), isEmpty: head == nil)
    for (stack, layer) in layers.enumerated() {
      guard let text = try finder?.find(in: layer, stack: stack, continues: continues) else {
        break
      }
      func scaled(_ first: UInt32, _ count: UInt32, _ from: Int, _ to: Int) -> (UInt32, UInt32) {
        let start = Int(first) * to / from
        return (UInt32(start), UInt32((Int(first + count) * to + from - 1) / from - start))
      }
      for box in text.boxes {
        let (x, width) = scaled(box.x, box.width, layer.width, frame.width)
        let (y, height) = scaled(box.y, box.height, layer.height, frame.height)
        let region = PictureRegion(x: x, y: y, width: width, height: height)
        if !result.boxes.contains(region) { result.boxes.append(region) }
      }
      result.isDocument = result.isDocument || text.isDocument && stack == 0
    }
    guard result.boxes.count <= PixelFinding.maximumBoxes else {
      throw Failure(description: PixelFinding.tooMuchText)
    }
    return result
  }
}
