import Base
import Dicom
import RPC
import SiteClient

/// The order in which spooled HL7 messages go to the owner.
///
/// A message never overtakes a waiting one of the same patient or order. A refused message holds
/// nothing back, because the owner knows a late older version by its time.
struct MessageQueue {
  /// What has become of a message that was sent to the owner.
  enum Fate: Equatable {
    case done
    case refused(String)
    /// The message waits, and holds back the later ones of its patient.
    case postponed(RPCError)
  }

  static let batchMessages = 500
  private static let batchBytes: UInt64 = 8 << 20

  /// The messages that wait or are being applied, oldest first.
  private(set) var waiting: ArraySlice<QueuedMessage> = []
  /// The refused messages by their numbers.
  private(set) var refused: [UInt64: QueuedMessage] = [:]
  /// The bytes of the quota that the messages take, by sender.
  private(set) var chargedBytes: [String: UInt64] = [:]

  var entries: [SpoolEntry] { (waiting + refused.values).map(\.entry) }

  mutating func add(_ messages: [QueuedMessage]) {
    for message in messages { chargedBytes[message.entry.title, default: 0] += message.charge }
    insert(messages)
  }

  /// Takes the descriptions of messages whose keys an owner has opened.
  mutating func unlock(_ messages: [QueuedMessage]) {
    let opened = Dictionary(messages.map { ($0.number, $0) }) { $1 }
    waiting = waiting.map { opened[$0.number] ?? $0 }[...]
  }

  /// Returns the next messages to apply, which are of one sender. Retries come after new messages,
  /// so that many postponed ones delay no other patient.
  func nextBatch(at now: Instant) -> [QueuedMessage] {
    let new = batch { $0 == nil }
    return new.isEmpty ? batch { ($0 ?? now) <= now } : new
  }

  /// Returns the first time after `now` at which a postponed message is due.
  func nextRetry(after now: Instant) -> Instant? {
    waiting.lazy.compactMap(\.retryTime).filter { $0 > now }.min()
  }

  /// Takes the fates of a batch. After a change of a patient, that patient's refused messages wait
  /// again, because they may fit now.
  mutating func finish(_ fates: [UInt64: Fate], at now: Instant, backoff: Backoff) {
    guard let last = fates.keys.max() else { return }
    let head = Array(waiting.prefix { $0.number <= last })
    var kept: [QueuedMessage] = []
    var held: Set<Int> = []
    var changed: Set<Int> = []
    for var message in head {
      switch fates[message.number] {
      case nil: kept.append(message)
      case .done:
        chargedBytes[message.entry.title]? -= message.charge
        if message.changesPatient { changed.formUnion(message.keys) }
      case .refused(let reason):
        message.entry.refusal = reason
        refused[message.number] = message
      case .postponed(let error):
        // A message that only follows a postponed one has not failed.
        if held.isDisjoint(with: message.keys) { message.postpone(after: error, at: now, backoff) }
        held.formUnion(message.keys)
        kept.append(message)
      }
    }
    // The work must not grow with the backlog behind the batch.
    waiting.removeFirst(head.count - kept.count)
    for (index, message) in zip(waiting.indices, kept) { waiting[index] = message }
    if waiting.isEmpty { waiting = [] }
    if !changed.isEmpty { retry { !changed.isDisjoint(with: $0.keys) } }
  }

  /// Lets the chosen refused messages wait again, and returns their number.
  @discardableResult
  mutating func retry(where isChosen: (QueuedMessage) -> Bool) -> Int {
    var chosen = refused.values.filter(isChosen)
    for index in chosen.indices {
      refused[chosen[index].number] = nil
      chosen[index].forgetFailures()
    }
    insert(chosen)
    return chosen.count
  }

  /// Ends the backoff of the chosen postponed messages, and returns their number.
  mutating func hasten(where isChosen: (QueuedMessage) -> Bool) -> Int {
    let places = waiting.indices.filter { waiting[$0].retryTime != nil && isChosen(waiting[$0]) }
    for place in places { waiting[place].forgetFailures() }
    return places.count
  }

  /// Removes and returns these messages.
  mutating func take(_ numbers: Set<UInt64>) -> [QueuedMessage] {
    var taken = numbers.compactMap { refused.removeValue(forKey: $0) }
    taken += waiting.filter { numbers.contains($0.number) }
    waiting.removeAll { numbers.contains($0.number) }
    for message in taken { chargedBytes[message.entry.title]? -= message.charge }
    return taken
  }

  private mutating func insert(_ messages: [QueuedMessage]) {
    guard let first = messages.map(\.number).min() else { return }
    let later = Array(waiting.reversed().prefix { $0.number > first })
    waiting.removeLast(later.count)
    waiting += (later + messages).sorted { $0.number < $1.number }
  }

  private func batch(isDue: (Instant?) -> Bool) -> [QueuedMessage] {
    var batch: [QueuedMessage] = []
    var bytes: UInt64 = 0
    var held: Set<Int> = []
    for message in waiting {
      // A locked message may be of any patient.
      if message.entry.isLocked { break }
      let fits = batch.first.map { $0.entry.title == message.entry.title && message.faults == 0 }
      guard fits != false, isDue(message.retryTime), held.isDisjoint(with: message.keys) else {
        held.formUnion(message.keys)
        continue
      }
      bytes += message.entry.sizeBytes
      guard batch.isEmpty || bytes <= Self.batchBytes else { break }
      batch.append(message)
      if message.faults > 0 || batch.count == Self.batchMessages { break }
    }
    return batch
  }
}

/// What the gateway keeps in memory of a spooled HL7 message. It names no patient.
struct QueuedMessage: Sendable {
  /// The message in the spool. Its refusal is the last one, and stays during a retry.
  var entry: SpoolEntry
  /// The message type, such as "ORU^R01". It is empty if the message cannot be read.
  let type: String
  let controlID: String
  /// The hashes of the message's patients and orders.
  let keys: [Int]
  let changesPatient: Bool
  /// Why the last attempt has failed, or empty.
  private(set) var problem = ""
  /// The time before which a postponed message is not sent again.
  private(set) var retryTime: Instant?
  /// The number of failures that no outage explains. After the first, the message is sent alone.
  private(set) var faults = 0
  private var failures = 0

  /// - Parameter message: the entry's content, or nil if it cannot be read.
  init(_ entry: SpoolEntry, _ message: HL7Message?) {
    self.entry = entry
    type = message?.header.name ?? ""
    controlID = String(
      decoding: (message?.header.controlID ?? "").utf8.filter { (0x20...0x7E).contains($0) }
        .prefix(64), as: UTF8.self)
    keys = message?.orderingKeys.map(\.hashValue) ?? []
    changesPatient = message?.header.kind == .patientChange
  }

  var number: UInt64 { entry.number }
  fileprivate var charge: UInt64 { entry.sizeBytes + Spool.overheadBytes }

  fileprivate mutating func postpone(after error: RPCError, at now: Instant, _ backoff: Backoff) {
    problem = String("\(error)".prefix(300))
    failures += 1
    if error.mayBeCausedByItem { faults += 1 }
    // A daily limit ends only at midnight, or with a new setting.
    let factor = error.reason == .tooManyRemovals ? 8 : 1
    retryTime = now + backoff.delay(afterFailures: failures) * factor
  }

  fileprivate mutating func forgetFailures() {
    problem = ""
    retryTime = nil
    faults = 0
    failures = 0
  }
}
