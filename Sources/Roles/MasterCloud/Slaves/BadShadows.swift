import Base
import MasterState

/// The names of unreadable, missing and corrupt shadows until repair replaces them.
///
/// They are kept only in memory: slaves report their damage again, and reconciliations find missing
/// shadows and those with holes again.
final class BadShadows: Sendable {
  enum Cause: Sendable {
    /// The slave has the shadow, and its bytes are wrong.
    case corrupt
    /// The slave has stored the shadow, and no longer has it.
    case absent
    /// An upload has ended without this shadow.
    case unwritten
    /// Repair has written the shadow without the stripes that are lost. Its slave is not at fault.
    case holes
  }

  /// What a read of a whole bad shadow has found.
  struct Examination: Sendable, Equatable {
    var goodStripes: [Range<Int>]
    /// The slave's ``SlaveDirectory/diskStamp(of:)`` at that time; nil if a later read has found
    /// more damage.
    var stamp: [UInt64]?
  }

  struct Entry: Sendable {
    /// Whether holes are the only known fault of the shadow.
    var hasOnlyHoles: Bool
    var examination: Examination?
  }

  private struct Slave {
    var entries: [[UInt8]: Entry] = [:]
    /// The shadows with holes that repair cannot improve. Invariant: each is in `entries`.
    var accepted: Set<[UInt8]> = []
    var losses: UInt64 = 0
    /// The part of `losses` that says nothing about the slave's present disk.
    var excused: UInt64 = 0
    /// Whether no reconciliation has ended since this master started, or since an operator
    /// activated the slave. Shadows that are absent until then may have been on a former disk.
    var mayBeNew = true

    var count: Int { entries.count - accepted.count }

    mutating func remove(_ name: [UInt8]) -> Bool {
      accepted.remove(name)
      return entries.removeValue(forKey: name) != nil
    }
  }

  private struct State {
    var slaves: [String: Slave] = [:]
    var insertions: UInt64 = 0
  }

  private let state = Locked(State())
  /// The largest number of names for one slave. When it is reached, reconciliations wait until
  /// repair has removed some names.
  let maximumNames: Int

  init(maximumNames: Int = 100_000) { self.maximumNames = maximumNames }

  private func change<Value: Sendable>(_ slave: String, _ body: (inout Slave) -> Value) -> Value {
    state.withLock { body(&$0.slaves[slave, default: Slave()]) }
  }

  /// How often something new was recorded so far.
  var insertions: UInt64 { state.withLock { $0.insertions } }

  /// Records a bad shadow, unless the slave's list is full. Returns whether this is news.
  @discardableResult
  func insert(_ name: [UInt8], on slave: String, _ cause: Cause = .corrupt) -> Bool {
    let isNew = change(slave) { known in
      if let entry = known.entries[name] {
        guard entry.hasOnlyHoles, cause != .holes else { return false }
      } else if known.count >= maximumNames {
        return false
      }
      known.accepted.remove(name)
      known.entries[name] = Entry(hasOnlyHoles: cause == .holes)
      if cause == .corrupt || cause == .absent { known.losses += 1 }
      if cause == .absent, known.mayBeNew { known.excused += 1 }
      return true
    }
    if isNew { state.withLock { $0.insertions += 1 } }
    return isNew
  }

  func isFull(for slave: String) -> Bool { count(on: slave) >= maximumNames }

  /// Resets the number of losses when an operator activates the slave.
  func resetLosses(of slave: String) {
    change(slave) { known in
      known.losses = 0
      known.excused = 0
      known.mayBeNew = true
    }
  }

  /// Records that all shadows which the slave lacks are known.
  func setReconciled(_ slave: String) { change(slave) { $0.mayBeNew = false } }

  func remove(_ name: [UInt8], on slave: String) { change(slave) { _ = $0.remove(name) } }

  /// Removes a name and takes back its loss, because the slave had not lost the shadow: it had
  /// moved, or was undeleted.
  func retractLoss(_ name: [UInt8], on slave: String) {
    change(slave) { known in
      guard known.remove(name) else { return }
      known.losses -= min(known.losses, 1)
      known.excused = min(known.excused, known.losses)
    }
  }

  // MARK: Stripes

  func entry(_ name: [UInt8], on slave: String) -> Entry? { change(slave) { $0.entries[name] } }

  func set(_ examination: Examination, of name: [UInt8], on slave: String) {
    change(slave) { $0.entries[name]?.examination = examination }
  }

  /// Makes another examination due if a read has found fewer good stripes than the last one.
  func compare(
    _ good: [Range<Int>], among stripes: Range<Int>, of name: [UInt8], on slave: String
  ) {
    let isWorse = change(slave) { known in
      guard let last = known.entries[name]?.examination, last.stamp != nil else { return false }
      let expected = last.goodStripes.reduce(0) { $0 + $1.clamped(to: stripes).count }
      guard good.reduce(0, { $0 + $1.count }) < expected else { return false }
      known.entries[name]?.examination?.stamp = nil
      return true
    }
    if isWorse { state.withLock { $0.insertions += 1 } }
  }

  /// Sets the shadows with holes that repair cannot improve. They no longer count for their slaves.
  func accept(_ places: [ObjectSharing.Place]) {
    let names = Dictionary(grouping: places, by: \.slave).mapValues { $0.map(\.name) }
    for slave in state.withLock({ Array($0.slaves.keys) }) {
      change(slave) { known in
        let holed = names[slave, default: []].filter { known.entries[$0]?.hasOnlyHoles == true }
        known.accepted = Set(holed)
      }
    }
  }

  // MARK: Counts

  func contains(_ name: [UInt8], on slave: String) -> Bool { entry(name, on: slave) != nil }
  func names(on slave: String) -> Set<[UInt8]> { change(slave) { Set($0.entries.keys) } }
  func count(on slave: String) -> Int { change(slave) { $0.count } }
  /// How many shadows the slave lost since the start, including repaired ones.
  func losses(on slave: String) -> UInt64 { change(slave) { $0.losses } }
  /// How many of the slave's losses suggest that its present disk fails.
  func suspiciousLosses(on slave: String) -> UInt64 { change(slave) { $0.losses - $0.excused } }

  var all: [String: Set<[UInt8]>] {
    state.withLock { $0.slaves.mapValues { Set($0.entries.keys) }.filter { !$0.value.isEmpty } }
  }
}
