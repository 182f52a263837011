import Base
import Dicom
import RPC
import SiteMessages

/// Decides the answer to each HL7 message, and spools those that the archive uses.
final class MessageIntake: Sendable {
  private struct Counters {
    var received: UInt64 = 0
    var turnedAway: UInt64 = 0
    var unused: [String: UInt64] = [:]
  }

  private let context: GatewayContext
  private let forwarder: MessageForwarder
  private let counters = Locked(Counters())

  /// The most unused types that are counted apart. Further ones count as "other".
  static let maximumTypes = 64

  init(_ context: GatewayContext, _ forwarder: MessageForwarder) {
    self.context = context
    self.forwarder = forwarder
  }

  /// Returns the acknowledgement, or nil if the message asks for none. A message that the archive
  /// uses is durable before it is accepted.
  func answer(_ frame: MLLPReader.Frame, from sender: HL7Sender) async -> [UInt8]? {
    let header =
      switch frame {
      case .whole(let bytes), .tooLarge(let bytes), .dropped(let bytes): HL7Header(bytes)
      }
    let answer = await take(frame, header, from: sender)
    return header.acknowledgement(
      answer, controlID: Runtime.entropy.bytes(8).hex,
      unixSeconds: Int(Runtime.clock.wallMilliseconds() / 1000))
  }

  /// Counts messages that get no answer, because their frames have no start or no end.
  func countBrokenFrames(_ count: Int, from sender: String) {
    guard count > 0 else { return }
    countTurnedAway(count, from: sender, "its frame lacks MLLP's start byte or end byte")
  }

  func report(into status: inout MessageStatus) {
    let counters = counters.withLock { $0 }
    status.received = counters.received
    status.turnedAway = counters.turnedAway
    status.unused = counters.unused.sorted { $0.key < $1.key }.map {
      UnusedMessages(messageType: $0.key, messages: $0.value)
    }
  }

  private func take(
    _ frame: MLLPReader.Frame, _ header: HL7Header, from sender: HL7Sender
  ) async -> HL7Header.Answer {
    func refused(_ error: HL7Error) -> HL7Header.Answer {
      countTurnedAway(from: sender.name, error.rule)
      return .refused(error)
    }
    func unavailable(_ reason: String) -> HL7Header.Answer {
      countTurnedAway(from: sender.name, reason)
      return .unavailable("\(reason); send the message again later")
    }
    if let defect = header.defect { return refused(defect) }
    guard header.kind != .unused else {
      // An accepted frame is dropped, and with it a further message that the archive would use.
      if case .whole(let bytes) = frame {
        let message = await blocking { HL7Message(bytes) }
        if case .malformed(let error) = message.content { return refused(error) }
      }
      counters.withLock {
        let isListed = $0.unused[header.name] != nil || $0.unused.count < Self.maximumTypes
        $0.unused[isListed ? header.name : "other", default: 0] += 1
      }
      return .accepted
    }
    switch frame {
    case .tooLarge:
      return refused(
        HL7Error(line: 1, rule: "a message may have \(HL7Message.maximumBytes >> 20) MiB"))
    case .dropped: return unavailable("too many large messages arrive at once")
    case .whole(let bytes):
      guard forwarder.hasRoom(for: sender.name) else {
        return unavailable("the sender's messages fill a quarter of the spool")
      }
      guard await spool(bytes, from: sender) else {
        return unavailable("the spool is full or failing")
      }
      counters.withLock { $0.received += 1 }
      return .accepted
    }
  }

  /// Makes a message durable, and queues it. Returns false if the spool does not take it.
  private func spool(_ bytes: [UInt8], from sender: HL7Sender) async -> Bool {
    do {
      try await blocking { [self] in
        let message = HL7Message(bytes, encoding: sender.characterSet)
        let draft = try Spool.Draft(in: context.spool)
        try draft.finish(with: bytes)
        let entry = try draft.commit(
          .message, title: sender.name, instanceUID: Runtime.entropy.bytes(16).hex)
        forwarder.add([QueuedMessage(entry, message)])
      }
      context.spoolProblem.withLock { $0 = nil }
      return true
    } catch {
      context.spoolProblem.withLock { $0 = "\(error)" }
      return false
    }
  }

  private func countTurnedAway(_ count: Int = 1, from sender: String, _ reason: String) {
    counters.withLock { $0.turnedAway += UInt64(count) }
    context.warn("HL7 message turned away", ["sender": "\(sender)", "reason": "\(reason)"])
  }
}
