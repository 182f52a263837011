import Base
import Dicom
import RPC
import SiteClient
import SiteMessages

/// Hands spooled HL7 messages to the owner's daemon, one batch at a time, until they are applied or
/// refused. It shares no queue with the pictures.
final class MessageForwarder: Sendable {
  private struct State {
    var queue = MessageQueue()
    /// Whether a task works on the queue. It ends when no message waits.
    var isWorking = false
    /// The numbers of the batch that is being applied, and its task.
    var running: (numbers: [UInt64], task: Task<Void, Never>)?
    /// The end of the pause after a batch of which all messages were postponed.
    var resumeTime = Instant.now
    var applied: UInt64 = 0
  }

  private enum Step {
    case join(Task<Void, Never>)
    case pause(Duration)
  }

  private let context: GatewayContext
  private let state = Locked(State())
  private let wakeup = Wakeup()

  /// The number of waiting, and of refused, messages that the status lists.
  private static let listed = 100

  init(_ context: GatewayContext) { self.context = context }

  /// The waiting and refused messages.
  var entries: [SpoolEntry] { state.withLock { $0.queue.entries } }

  var counts: (waiting: UInt64, refused: UInt64) {
    state.withLock { (UInt64($0.queue.waiting.count), UInt64($0.queue.refused.count)) }
  }

  /// Whether the spool may take another message of this sender. One sender whose messages are all
  /// refused must not take the room of the others, or of pictures.
  func hasRoom(for sender: String) -> Bool {
    state.withLock { $0.queue.chargedBytes[sender, default: 0] } < context.spool.quotaBytes / 4
  }

  /// Parses a spooled message in the character set that its sender has now. Blocks on the disk.
  func read(_ entry: SpoolEntry) throws -> HL7Message {
    let sender = context.settings.hl7Senders.first { $0.name == entry.title }
    let bytes = try context.spool.open(entry).read(at: 0, count: Int(entry.sizeBytes))
    return HL7Message(bytes, encoding: sender?.characterSet)
  }

  func add(_ messages: [QueuedMessage]) { change { $0.add(messages) } }

  /// Queues the messages of an earlier run. Refused ones are tried again: the settings may have
  /// changed, or a crash may have prevented their retry. Blocks on the disk.
  func resume(_ entries: [SpoolEntry]) { add(entries.map(describe)) }

  /// Releases messages whose keys an owner has opened. Blocks on the disk.
  func unlock(_ entries: [SpoolEntry]) {
    let messages = entries.map(describe)
    change { $0.unlock(messages) }
  }

  /// Tries these refused or postponed messages again now, or all if no number is given. Returns
  /// their number.
  func retry(_ numbers: [UInt64]) -> Int {
    let chosen = Set(numbers)
    func isChosen(_ one: QueuedMessage) -> Bool { chosen.isEmpty || chosen.contains(one.number) }
    return change { $0.hasten(where: isChosen) + $0.retry(where: isChosen) }
  }

  /// Deletes these refused or waiting messages.
  func discard(_ numbers: [UInt64]) async throws -> Int {
    let chosen = Set(numbers)
    let (messages, running) = state.withLock { ($0.queue.take(chosen), $0.running) }
    if messages.isEmpty { return 0 }
    if let running, running.numbers.contains(where: chosen.contains) {
      running.task.cancel()
      await running.task.value
    }
    do {
      try await blocking { [context] in try context.spool.remove(messages.map(\.entry)) }
    } catch {
      add(messages)
      throw error
    }
    wakeup.signal()
    return messages.count
  }

  func report(into status: inout MessageStatus, problems: inout [String]) {
    let (waiting, refused) = state.withLock { state in
      status.waitingCount = UInt64(state.queue.waiting.count)
      status.applied = state.applied
      return (Array(state.queue.waiting.prefix(Self.listed)), state.queue.refused)
    }
    func described(_ message: QueuedMessage, reason: String) -> SpooledMessage {
      SpooledMessage(
        number: message.number, sender: message.entry.title, messageType: message.type,
        controlID: message.controlID, reason: reason)
    }
    status.refusedCount = UInt64(refused.count)
    status.oldestWaitingSeconds = (waiting.first?.entry.age.wholeMilliseconds ?? 0) / 1000
    status.waiting = waiting.map { described($0, reason: $0.problem) }
    // The senders share the list, so that the flood of one hides no other.
    let bySender = Dictionary(grouping: refused.values, by: \.entry.title).values
    let share = max(1, Self.listed / max(1, bySender.count))
    let oldest = bySender.flatMap { $0.sorted { $0.number < $1.number }.prefix(share) }
    status.refused = oldest.sorted { $0.number < $1.number }.map {
      described($0, reason: $0.entry.refusal ?? "")
    }
    problems += Set(waiting.map(\.problem)).subtracting([""]).sorted().map { "applying: \($0)" }
  }

  private func describe(_ entry: SpoolEntry) -> QueuedMessage {
    QueuedMessage(entry, entry.isLocked ? nil : try? read(entry))
  }

  /// Changes the queue, and then sends what has become possible.
  private func change<Value: Sendable>(_ body: (inout MessageQueue) -> Value) -> Value {
    let (value, needsTask) = state.withLock { state in
      let value = body(&state.queue)
      return (value, !state.queue.waiting.isEmpty && !exchange(&state.isWorking, with: true))
    }
    if needsTask { context.spawn { await self.work() } } else { wakeup.signal() }
    return value
  }

  private func work() async {
    while let step = nextStep() {
      switch step {
      case .join(let task): await task.value
      case .pause(let duration): await wakeup.wait(atMost: duration, on: Runtime.clock)
      }
    }
  }

  /// Starts the next batch if there is one. Returns nil if the work has ended.
  private func nextStep() -> Step? {
    let now = Instant.now
    return state.withLock { state -> Step? in
      state.running = nil
      guard !state.queue.waiting.isEmpty, !Task.isCancelled else {
        state.isWorking = false
        return nil
      }
      if now < state.resumeTime { return .pause(state.resumeTime - now) }
      let batch = state.queue.nextBatch(at: now)
      if batch.isEmpty {
        return .pause(state.queue.nextRetry(after: now).map { $0 - now } ?? .hours(1))
      }
      guard let task = context.spawn({ await self.forward(batch) }) else { return nil }
      state.running = (batch.map(\.number), task)
      return .join(task)
    }
  }

  private func forward(_ batch: [QueuedMessage]) async {
    let outcomes = await apply(batch)
    // The messages stay in the spool, and the owner ignores a repeat.
    if Task.isCancelled { return }
    let fates = await blocking { [self] in record(zip(batch, outcomes).map { ($0, fate($0, $1)) }) }
    var failures: [RPCError] = []
    for case .postponed(let error) in fates.values { failures.append(error) }
    if let error = failures.first, batch[0].problem.isEmpty {
      context.warn("HL7 message not applied; retrying", ["reason": "\(error)"])
    }
    let now = Instant.now
    state.withLock { state in
      state.queue.finish(fates, at: now, backoff: context.backoff)
      state.applied += UInt64(fates.values.count { $0 == .done })
      if failures.count == fates.count {
        state.resumeTime = now + context.backoff.delay(afterFailures: 1)
      }
    }
  }

  /// Returns an outcome for each of the first messages. The batch ends at one that cannot be read.
  private func apply(_ batch: [QueuedMessage]) async -> [MessageOutcome] {
    let sender = batch[0].entry.title
    // An administrator stops a stolen sender by deleting its entry.
    guard context.settings.hl7Senders.contains(where: { $0.name == sender }) else {
      let error = RPCError(.permissionDenied, "\(sender) is no longer in [[hl7_senders]]")
      return batch.map { _ in .refused(error) }
    }
    let (messages, failure) = await blocking { [self] () -> ([HL7Message], RPCError?) in
      var messages: [HL7Message] = []
      for message in batch {
        do { messages.append(try read(message.entry)) } catch {
          return (messages, RPCError(.internalError, "\(error)"))
        }
      }
      return (messages, nil)
    }
    let outcomes = await context.site.forward(messages, from: sender)
    return outcomes + (failure.map { [.postponed($0)] } ?? [])
  }

  private func fate(_ message: QueuedMessage, _ outcome: MessageOutcome) -> MessageQueue.Fate {
    switch outcome {
    case .refused(let error): .refused(String(error.message.prefix(300)))
    case .postponed(let error):
      error.mayBeCausedByItem && message.faults + 1 >= Delivery.maximumFailures
        ? .refused(String(error.message.prefix(300))) : .postponed(error)
    default: .done
    }
  }

  /// Writes the fates to the spool, and returns them by the numbers of their messages. Blocks on
  /// the disk.
  private func record(_ batch: [(QueuedMessage, MessageQueue.Fate)]) -> [UInt64: MessageQueue.Fate]
  {
    var fates = Dictionary(uniqueKeysWithValues: batch.map { ($0.0.number, $0.1) })
    for case (let message, .refused(let reason)) in batch where reason != message.entry.refusal {
      context.warn(
        "HL7 message refused; it stays in the spool, see 'sfmedir admin pacs status'",
        ["message": "\(message.number)", "sender": "\(message.entry.title)", "reason": "\(reason)"])
      // Without this mark the message still stays, and the next start refuses it again.
      try? context.spool.refuse(message.entry, because: reason)
    }
    let done = batch.filter { $0.1 == .done }.map(\.0.entry)
    do { if !done.isEmpty { try context.spool.remove(done) } } catch {
      for entry in done { fates[entry.number] = .postponed(RPCError(.unavailable, "\(error)")) }
    }
    return fates
  }
}
