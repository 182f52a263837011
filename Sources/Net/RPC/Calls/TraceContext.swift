import Base
import Messages

/// The ids that link the RPC calls of one operation across daemons, for distributed tracing. They
/// are sent in the headers `traceparent` and `tracestate` (W3C Trace Context, level 1).
public struct TraceContext: Equatable, Sendable {
  public static let parentKey = "traceparent"
  public static let stateKey = "tracestate"
  private static let parentBytes = 55
  private static let maximumStateBytes = 512

  /// The id of the whole trace: 16 bytes, not all zero.
  public let traceID: [UInt8]
  /// The id of the caller's span: 8 bytes, not all zero.
  public let spanID: [UInt8]
  /// Whether the caller that started or passed on this trace records it (the W3C flag "sampled").
  public let isSampled: Bool
  /// Data of tracing vendors, passed on unchanged; at most 512 bytes.
  public let state: [UInt8]

  init(traceID: [UInt8], spanID: [UInt8], isSampled: Bool, state: [UInt8] = []) {
    self.traceID = traceID
    self.spanID = spanID
    self.isSampled = isSampled
    self.state = state
  }

  /// Starts a new trace.
  public static func begin(isSampled: Bool = true) -> TraceContext {
    TraceContext(
      traceID: nonzero(16), spanID: nonzero(8), isSampled: isSampled)
  }

  /// Returns the same trace with a new span, for calls that this process makes.
  public func child() -> TraceContext {
    TraceContext(
      traceID: traceID, spanID: Self.nonzero(8), isSampled: isSampled, state: state)
  }

  private static func nonzero(_ count: Int) -> [UInt8] {
    while true {
      let bytes = Runtime.entropy.bytes(count)
      if bytes.contains(where: { $0 != 0 }) { return bytes }
    }
  }

  /// Reads the trace from the headers of an RPC call. Returns nil if they have no valid trace, or
  /// more than one. A bad trace is no reason to refuse a call.
  public init?(_ metadata: [MetadataEntry]) {
    let parents = metadata.filter { $0.key == Self.parentKey }
    guard parents.count == 1 else { return nil }
    let states = metadata.filter { $0.key == Self.stateKey }
    let state = states.count == 1 ? states[0].value : []
    self.init(
      parent: parents[0].value, state: state.count <= Self.maximumStateBytes ? state : [])
  }

  /// Reads "00-<32 hex>-<16 hex>-<2 hex>". A higher version may append fields.
  init?(parent text: [UInt8], state: [UInt8]) {
    let dash = UInt8(ascii: "-")
    guard text.count >= Self.parentBytes, text[2] == dash, text[35] == dash, text[52] == dash,
      let version = Self.bytes(text[0..<2]), version[0] != 0xff,
      let trace = Self.bytes(text[3..<35]), let span = Self.bytes(text[36..<52]),
      let flags = Self.bytes(text[53..<55]),
      trace.contains(where: { $0 != 0 }), span.contains(where: { $0 != 0 })
    else { return nil }
    if version[0] == 0 {
      guard text.count == Self.parentBytes else { return nil }
    } else if text.count > Self.parentBytes {
      guard text[Self.parentBytes] == dash else { return nil }
    }
    self.init(traceID: trace, spanID: span, isSampled: flags[0] & 1 == 1, state: state)
  }

  /// Reads lower-case hexadecimal only, as the specification requires.
  private static func bytes(_ text: ArraySlice<UInt8>) -> [UInt8]? {
    let capitals = UInt8(ascii: "A")...UInt8(ascii: "F")
    return text.contains(where: { capitals.contains($0) }) ? nil : [UInt8](hex: text)
  }

  public var traceIDText: String { traceID.hex }
  public var spanIDText: String { spanID.hex }

  /// The trace as entries for the metadata of an RPC call: `traceparent`, and `tracestate` if
  /// ``state`` is not empty.
  public var metadata: [MetadataEntry] {
    let parent = MetadataEntry(
      key: Self.parentKey,
      value: Array("00-\(traceIDText)-\(spanIDText)-\(isSampled ? "01" : "00")".utf8))
    guard !state.isEmpty else { return [parent] }
    let entry = MetadataEntry(key: Self.stateKey, value: state)
    return [parent, entry]
  }
}
