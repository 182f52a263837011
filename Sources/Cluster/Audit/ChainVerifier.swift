import Base
import Messages

/// Checks the hash chain of an audit journal, and finds the places at which it was changed.
public struct ChainVerifier: Sendable {
  /// A place at which an audit journal fails its verification.
  public struct Finding: Sendable, Equatable {
    public let file: String
    /// The sequence number that the audit entry at the place of the fault should have.
    public let entry: UInt64
    public let offset: Int
    public let problem: Problem
  }

  /// The ways in which an audit journal can fail its verification.
  public enum Problem: String, Sendable {
    case changed = "the entry was changed"
    case misplaced = "entries are missing or out of order"
    case unlinked = "the entry before this one was replaced"
    case incomplete = "the entry is incomplete, and no restart has recorded that"
    case startMissing = "the oldest entries are missing"
    case truncated = "entries that were verified earlier are missing"
    case rewritten = "this entry or an earlier one differs from the last verification"
  }

  private static let maximumFindings = 1000

  public private(set) var tip = ChainTip.empty
  public private(set) var entries = 0
  /// The time of the oldest audit entry, or nil if there is none or it cannot be read.
  public private(set) var since: Timestamp?
  /// The tip of the last verification, or nil once the chain has reached that tip.
  private var remembered: ChainTip?
  /// The sought entries that the verifier has not found in the journal yet.
  public private(set) var unseen: Set<ChainTip>
  private var found: [Finding] = []
  /// Torn tails for which no entry has vouched yet, by their description.
  private var tails: [String: Finding] = [:]
  /// The entries before the first one, until an entry says that they have expired.
  private var missingStart: (last: UInt64, finding: Finding)?
  /// Whether the last piece was damaged, which explains a gap before the next entry.
  private var followsDamage = false
  private var place = (file: AuditSegment.name(1), offset: 0)

  /// Creates a verifier of an audit journal's hash chain. It has seen none of the journal's files
  /// yet.
  ///
  /// - Parameters:
  ///   - remembered: the journal's last entry at the previous verification, if there was one.
  ///   - sought: entries that this journal or another one may have; see ``unseen``.
  public init(remembered: ChainTip? = nil, seeking sought: Set<ChainTip> = []) {
    self.remembered = remembered
    unseen = sought
  }

  /// The faults that were found in the audit journal. Read this only after ``add(_:)`` has got all
  /// of the journal's files; before that, it may report entries as missing.
  public var findings: [Finding] {
    var all = found + tails.values.sorted { $0.file < $1.file }
    if let missingStart { all.insert(missingStart.finding, at: 0) }
    if all.isEmpty, remembered != nil { all.append(finding(.truncated)) }
    if all.isEmpty, entries == 0 { all.append(finding(.startMissing)) }
    return all
  }

  /// Checks the hash chain in the next file (segment) of the audit journal. Add the files oldest
  /// first.
  public mutating func add(_ segment: AuditSegment) {
    place = (AuditSegment.name(segment.number), 0)
    for piece in segment.pieces() where found.count + tails.count < Self.maximumFindings {
      switch piece {
      case .record(let record): add(record)
      case .damage(let offset):
        place.offset = offset
        found.append(finding(.changed))
        followsDamage = true
      case .tornTail(let offset):
        place.offset = offset
        tails[segment.describeTail(at: offset)] = finding(.incomplete)
      }
    }
  }

  private mutating func add(_ record: AuditSegment.Record) {
    place.offset = record.range.lowerBound
    let sequence = record.tip.sequence
    let entry = record.entry
    if entry?.sequence != sequence {
      found.append(finding(.changed))
    } else if followsDamage {
      followsDamage = false
    } else if entries == 0, sequence > 1 {
      missingStart = (sequence - 1, finding(.startMissing))
    } else if sequence != tip.sequence &+ 1 {
      found.append(finding(.misplaced))
    } else if record.previousHash != tip.hash[...] {
      found.append(finding(.unlinked))
    }
    if sequence == remembered?.sequence, remembered.take() != record.tip {
      found.append(finding(.rewritten))
    }
    if let entry { acceptExplanation(entry) }
    if entries == 0 { since = Timestamp(nonzero: entry?.timeMilliseconds ?? 0) }
    unseen.remove(record.tip)
    tip = record.tip
    entries += 1
    place.offset = record.range.upperBound
  }

  private mutating func acceptExplanation(_ entry: AuditEntry) {
    // A caller chooses the action of a refused call.
    guard entry.caller.isEmpty else { return }
    if entry.action == JournalEvent.torn.rawValue { tails[entry.detail] = nil }
    if entry.action == JournalEvent.expired.rawValue, let last = missingStart?.last,
      UInt64(entry.detail.trimmingPrefix(JournalEvent.expiryPrefix)) ?? 0 >= last
    {
      missingStart = nil
    }
  }

  private func finding(_ problem: Problem) -> Finding {
    Finding(file: place.file, entry: tip.sequence &+ 1, offset: place.offset, problem: problem)
  }
}
