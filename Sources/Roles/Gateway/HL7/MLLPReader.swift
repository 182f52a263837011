import Base

/// Cuts a stream of bytes into the frames of MLLP, the framing of HL7 v2 over TCP: a start byte,
/// the message, an end byte and a carriage return. Bytes between frames are ignored, so the
/// carriage return may be missing.
struct MLLPReader {
  enum Frame: Equatable {
    case whole([UInt8])
    /// The first bytes of a message that exceeds the limit.
    case tooLarge([UInt8])
    /// The first bytes of a message for which there was no memory.
    case dropped([UInt8])
  }

  private enum State {
    case between
    case reading
    /// The rest of the frame is ignored.
    case skipping(Frame)
  }

  private static let start: UInt8 = 0x0B
  private static let end: UInt8 = 0x1C
  private static let restart = [start] + Array("MSH".utf8)
  /// The bytes that are kept of a skipped message, so that its header can be answered.
  private static let headerBytes = 4096

  private let maximumBytes: Int
  private var state = State.between
  private var message: [UInt8] = []
  private var brokenFrames = 0

  init(maximumBytes: Int) { self.maximumBytes = maximumBytes }

  /// The size of the unfinished message in memory.
  var heldBytes: Int { message.count }
  var isInFrame: Bool { if case .between = state { false } else { true } }

  static func framed(_ message: [UInt8]) -> [UInt8] { [start] + message + [end, 0x0D] }

  /// Returns the frames that these bytes complete.
  mutating func receive(_ bytes: UnsafeRawBufferPointer) -> [Frame] {
    var frames: [Frame] = []
    var rest = bytes[...]
    while !rest.isEmpty {
      guard isInFrame else {
        let first = rest.firstIndex(of: Self.start) ?? rest.endIndex
        brokenFrames += rest[..<first].count { $0 == Self.end }
        if first == rest.endIndex { break }
        rest = rest[(first + 1)...]
        state = .reading
        continue
      }
      let last = rest.firstIndex(of: Self.end) ?? rest.endIndex
      if case .reading = state { append(rest[..<last]) }
      if last == rest.endIndex { break }
      if case .skipping(let frame) = state {
        frames.append(frame)
      } else {
        frames.append(.whole(message))
      }
      message = []
      state = .between
      rest = rest[(last + 1)...]
    }
    return frames
  }

  /// Returns the number of frames without a start or without an end since the last call.
  mutating func takeBrokenFrames() -> Int { exchange(&brokenFrames, with: 0) }

  /// Frees the unfinished message. Its frame ends as ``Frame/dropped(_:)``.
  mutating func dropMessage() { skip(as: Frame.dropped) }

  private mutating func append(_ bytes: Slice<UnsafeRawBufferPointer>) {
    let searched = max(0, message.count - (Self.restart.count - 1))
    message += UnsafeRawBufferPointer(rebasing: bytes)
    // A start byte before a header means that the sender has given up the message before it. Any
    // other one is text: word processors write it for a line break.
    let places = (searched..<message.count).filter {
      message[$0] == Self.start && message[$0...].starts(with: Self.restart)
    }
    // A doubled start byte has no message before it.
    brokenFrames += places.count { $0 > 0 }
    if let place = places.last { message = Array(message[(place + 1)...]) }
    if message.count > maximumBytes { skip(as: Frame.tooLarge) }
  }

  private mutating func skip(as frame: ([UInt8]) -> Frame) {
    state = .skipping(frame(Array(message.prefix(Self.headerBytes))))
    message = []
  }
}
