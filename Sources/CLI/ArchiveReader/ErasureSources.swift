import Base
import Enrollment
import ImagePipeline
import KeyControl
import Keys
import MasterState
import Messages
import Terminal

/// What a restore knows of erasures besides the slaves' data, and which of them it must undo
/// (docs/design/archive.md, section 6).
package struct ErasureSources {
  /// The paths of saved receipts, or of folders with such.
  package var receipts: [String] = []
  /// The key control entity whose key store the restore replaces.
  package var keyControl: KeyControlConfiguration?
  /// The path of the master's state that the restore replaces.
  package var state: String?
  /// The numbers of the later erasures that must have no effect.
  package var undone: Set<UInt64> = []
  package var undoesAll = false

  package init() {}

  /// Adds the erasures of these sources to the key store, and the objections to `decisions`.
  ///
  /// - Returns: the protecting rows of the replaced state.
  func read(
    into keyStore: inout RestoredKeyStore, _ decisions: inout LaterDecisions, _ findings: Findings
  ) throws -> [Fact] {
    var facts: [Fact] = []
    if let keyControl {
      do { try keyStore.takeErasures(ofStore: keyControl) } catch {
        findings.remark(
          "the present key store cannot be opened, so its erasures are unknown; pass the receipts"
            + " of those that the slaves lack (\(error))")
      }
    }
    if let state, Runtime.disk.exists(state) {
      do {
        facts = try LaterDecisions.facts(inStateAt: state, andRowsOf: LaterProtections.types)
        for fact in facts { decisions.add(fact, keyStore) }
      } catch {
        findings.remark(
          "the present state cannot be read, so its objections are unknown (\(error))")
      }
    }
    keyStore.take(carriedOut: decisions.orders.values)
    for path in try receipts.flatMap(Self.files) {
      let signature = try? Runtime.disk.read(path + ".sig", maximumBytes: 1024)
      let text = try Runtime.disk.read(path, maximumBytes: SavedReceipt.maximumBytes)
      guard let count = keyStore.take(SavedReceipt(text: text, signature: signature ?? [])) else {
        throw CommandFailure(
          .badInput, "\(printable(path)) is no receipt that this cluster has signed",
          advice: "nothing was restored; name the unchanged file, and keep its .sig beside it")
      }
      if count == 0, !Runtime.disk.exists(path + ".orders") {
        findings.remark(
          "\(printable(path)) has no file .orders beside it, so its studies may return, and are"
            + " due again")
      }
    }
    return facts
  }

  private static func files(at path: String) throws -> [String] {
    guard Runtime.disk.isDirectory(path) else {
      return [path] + [path + ".orders"].filter(Runtime.disk.exists)
    }
    return try Runtime.disk.names(in: path).sorted()
      .filter { !$0.hasPrefix(".") && ![".sig", ".pem", ".studies"].contains(where: $0.hasSuffix) }
      .map { "\(path)/\($0)" }
  }

  /// Lists the erasures that the restored data lack, and settles them in the key store.
  ///
  /// - Parameter isLater: whether the restored data lack an order.
  /// - Returns: all erasures in order. Those that must have no effect are void.
  func settle(
    in keyStore: inout RestoredKeyStore, _ findings: Findings,
    isLater: (ErasureOrder) throws -> Bool
  ) throws -> [Erasure] {
    let later = try keyStore.erasures.filter {
      try !$0.isVoid && $0.order.map { try !$0.unknownShadows && isLater($0) } == true
    }.compactMap(\.order)
    let numbers = Set(later.map(\.number))
    let void = Set(keyStore.erasures.filter(\.isVoid).compactMap(\.order?.number))
    if let wrong = undone.subtracting(numbers).subtracting(void).min() {
      throw CommandFailure(
        .badInput, "erasure \(wrong) is unknown, or is older than the restored data",
        advice: "nothing was restored; choose a time before it with --before")
    }
    // The last order of a long list stands for all.
    let ofLists = later.filter { undone.contains($0.part?.lastNumber ?? 0) }.map(\.number)
    let named = undoesAll ? numbers : undone.union(ofLists)
    let lifted = keyStore.erasures.filter { !named.contains($0.order?.number ?? 0) }.liftedNumbers
    for order in later {
      let fate =
        named.contains(order.number)
        ? "is undone"
        : lifted.contains(order.number) ? "was lifted, and is undone" : "stays in force"
      findings.remark(
        "erasure \(order.number) of \(Units.time(milliseconds: order.orderedAtMilliseconds))"
          + " (\(order.extent), signed by \(order.signers)) \(fate)",
        [
          "number": JSONValue(order.number),
          "state": .string(fate.hasSuffix("undone") ? "undone" : "kept"),
        ])
    }
    if !numbers.isSubset(of: named.union(lifted)) {
      findings.remark("to undo a thief's erasure, repeat this command with --undo-erasure NUMBER")
    }
    try keyStore.keepErasures(except: named.union(lifted.intersection(numbers)))
    return keyStore.erasures.filter { $0.order?.unknownShadows == false }
  }
}

extension ErasureOrder {
  fileprivate var extent: String {
    if lifts != 0 { return "it lifts erasure \(lifts) at the site \(site)" }
    if wholeSite { return "the whole site \(site)" }
    let counts = SubjectLevel.all.compactMap { level in
      let count = subjectIDs.count { Subject($0)?.level == level }
      return count == 0 ? nil : level.text(count: UInt64(count))
    }
    return counts.joined(separator: ", ") + " at the site \(site)"
  }
}

extension LaterDecisions {
  /// Keeps a fact if it is an order or an objection that the cluster has signed or sealed.
  mutating func add(_ fact: Fact, _ keyStore: RestoredKeyStore, keys: KeyRing? = nil) {
    add(fact, isSigned: keyStore.isSigned) { row, site in
      (try? RowCipher(site: site, keys: keys ?? keyStore.ring).open(row)) != nil
    }
  }
}
