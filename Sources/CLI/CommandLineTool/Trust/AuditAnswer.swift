import Audit
import Messages
import RPC
import Terminal

/// The entries of one daemon that match a search, from its own journal or from the slaves.
struct AuditAnswer: Sendable {
  let name: String
  let role: Role
  /// The daemon's node name, or nil if only its address is known.
  let node: String?
  private(set) var entries: [AuditEntry] = []
  /// Which of its entries on the slaves the daemon has too, if it has said so.
  private(set) var held: AuditSpan?
  var failure: CommandFailure?
  private var bytes = 0

  /// Bounds the memory that one answer takes.
  private static let maximumBytes = 128 << 20

  init(name: String, role: Role, node: String?) {
    self.name = name
    self.role = role
    self.node = node
  }

  /// Takes a batch of matches. Returns whether the answer has room for more.
  mutating func add(_ reply: AuditMatches) -> Bool {
    let own = Set(reply.entries.map(\.node)).filter(isOwn)
    let accepted = reply.entries.filter { own.contains($0.node) }
    if accepted.count < reply.entries.count { addProblem("entries of another node were left out") }
    if reply.damaged { addProblem("the journal is damaged") }
    if let stated = reply.held, isOwn(stated.node) { held = stated }
    entries += accepted
    bytes += reply.encodedByteCount + accepted.reduce(0) { $0 + 300 + 64 * $1.files.count }
    guard bytes >= Self.maximumBytes else { return true }
    addProblem("too many entries; some are missing", advice: "use --id, --person or --since")
    return false
  }

  mutating func addProblem(_ problem: String, advice: String = "run 'sfmedir admin audit verify'") {
    failure = CommandFailure(.someFailed, "\(name): \(problem)", advice: advice)
  }

  /// A daemon must not be able to speak for another one.
  private func isOwn(_ uri: String) -> Bool {
    Identity(uri: uri).map { $0.role == role && $0.node == node ?? $0.node } ?? false
  }
}

extension AuditEntry {
  /// Sorts entries by time. Leaves out second copies, and the entry that announces a change if
  /// another one has its outcome.
  static func inOrder(_ entries: [AuditEntry]) -> [AuditEntry] {
    var seen: Set<[UInt8]> = []
    let sorted = entries.filter { seen.insert($0.encoded()).inserted }.sorted {
      ($0.timeMilliseconds, $0.node, $0.sequence) < ($1.timeMilliseconds, $1.node, $1.sequence)
    }
    var open: [[UInt8]: [Int]] = [:]
    var ended: Set<Int> = []
    for (place, entry) in sorted.enumerated() {
      let call = AuditEntry(
        node: entry.node, caller: entry.caller, person: entry.person, purpose: entry.purpose,
        action: entry.action, traceID: entry.traceID
      ).encoded()
      if entry.outcome == begun {
        open[call, default: []].append(place)
      } else if let start = open[call]?.popLast() {
        ended.insert(start)
      }
    }
    return sorted.indices.filter { !ended.contains($0) }.map { sorted[$0] }
  }
}
