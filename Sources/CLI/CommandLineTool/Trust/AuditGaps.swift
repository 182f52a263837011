import Audit
import Base
import ClusterClient
import Messages
import RPC
import Terminal

/// The part of `audit verify` that checks the audit on the slaves, and names its gaps.
struct AuditGaps {
  let kept: KeptAudit
  /// The path of the file with the gaps that this auditor has accepted, one in each line.
  let acceptedPath: String
  let acceptsAll: Bool
  let output: Output

  /// Verifies all pieces of these daemons. Returns whether each gap is accepted, and the failures.
  ///
  /// - Parameter isGone: Whether no daemon has the entry with which a node's audit ends.
  func verify(
    _ daemons: [(node: Identity, spans: [AuditSpan])], isGone: (Identity, AuditEnd) -> Bool
  )
    async throws -> (isWhole: Bool, failures: [CommandFailure])
  {
    var accepted = try readAccepted()
    var isWhole = true
    var failures: [CommandFailure] = []
    for (node, spans) in daemons {
      var chain: KeptChain
      do { chain = try await read(node, spans) } catch {
        let action = "verifying the slaves' audit of \(node.node)"
        failures.append(error as? CommandFailure ?? CommandFailure(error, during: action))
        continue
      }
      if let end = spans.last?.end, isGone(node, end) { chain.endWithoutJournal() }
      for gap in chain.gaps {
        let name = "\(node.uri) \(gap.after.piece) \(gap.after.hash.hex) \(gap.lastMissing ?? 0)"
        if acceptsAll { accepted.insert(name) }
        if !accepted.contains(name) { isWhole = false }
        report(gap, of: node, isAccepted: accepted.contains(name))
      }
      report(chain, of: node)
    }
    if acceptsAll {
      try Runtime.disk.write(
        Array(accepted.sorted().map { $0 + "\n" }.joined().utf8), to: acceptedPath)
    }
    if !isWhole { output.print("if you know why, run 'sfmedir admin audit verify --accept-gaps'") }
    return (isWhole, failures)
  }

  private func readAccepted() throws -> Set<String> {
    guard try Runtime.disk.contains(acceptedPath) else { return [] }
    let bytes = try Runtime.disk.read(acceptedPath, maximumBytes: 16 << 20)
    return Set(String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init))
  }

  private func read(_ node: Identity, _ spans: [AuditSpan]) async throws -> KeptChain {
    var chain = KeptChain(at: Runtime.clock.wallTime())
    var opens = true
    let last = spans.last?.lastPiece ?? 0
    // No entry matches this filter, so the key control entity only checks the seals.
    _ = try await kept.search(node, through: last, AuditFilter(sinceMilliseconds: .max), since: 0) {
      pieces, matches in
      let stated = pieces.compactMap(\.statedSpan)
      opens = !matches.damaged && stated.allSatisfy { $0.node == node.uri }
      for span in stated where opens { chain.add(span) }
      return opens
    }
    let done = chain.last?.end ?? AuditEnd()
    guard opens, chain.lastPiece >= last else {
      throw CommandFailure(
        .someFailed,
        "\(node.node): entries after \(done.sequence) on the slaves "
          + (opens ? "are lost" : "are forged, or the key store lacks their key"),
        advice: "run 'sfmedir check', and see the runbook audit-alarm")
    }
    return chain
  }

  private func report(_ gap: KeptChain.Gap, of node: Identity, isAccepted: Bool) {
    output.emit([
      "type": "gap", "node": .string(node.node), "after_entry": JSONValue(gap.after.sequence),
      "last_entry": JSONValue(gap.lastMissing ?? 0),
      "since_milliseconds": JSONValue(gap.since?.milliseconds ?? 0),
      "problem": .string(gap.cause.rawValue), "accepted": JSONValue(isAccepted),
    ])
    let time = gap.since.map { " (\(Units.time(milliseconds: $0.milliseconds)))" } ?? ""
    let entries =
      gap.lastMissing.map { "entries after \(gap.after.sequence)\(time) up to \($0) are missing" }
      ?? "entries after \(gap.after.sequence)\(time) may be missing"
    output.print(
      "\(node.node): \(isAccepted ? "accepted gap" : output.styled("GAP", .red)): \(entries): "
        + gap.cause.rawValue)
  }

  private func report(_ chain: KeptChain, of node: Identity) {
    let until = chain.last?.untilMilliseconds ?? 0
    output.emit([
      "type": "kept", "node": .string(node.node), "kept_entries": JSONValue(chain.entries),
      "until_milliseconds": JSONValue(until),
    ])
    let count = Units.count(Int(clamping: chain.entries), "entry", "entries")
    let time = until == 0 ? "" : " until \(Units.time(milliseconds: until))"
    output.print("\(node.node): the slaves keep \(count)\(time)")
  }
}
