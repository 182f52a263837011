import Base
import Enrollment
import Messages
import RPC

/// An officer's request to erase a list of due studies that takes several orders
/// (docs/operate/retention.md#erase-what-is-due).
struct LongListRequest {
  /// The orders without their numbers, times, signers and signatures.
  let orders: [ErasureOrder]
  let part: ListPart

  /// Checks the messages of one call. The first one has the limits of the list.
  init(_ requests: [ErasureOrder], of caller: Identity, format: UInt32) throws(RPCError) {
    var orders: [ErasureOrder] = []
    for request in requests {
      orders.append(try ErasureRequest(request, of: caller, format: format).order)
    }
    let stated = requests.first?.part ?? ListPart()
    let ids = orders.flatMap(\.subjectIDs)
    guard orders.allSatisfy({ !$0.dueDigest.isEmpty }), Set(ids).count == ids.count,
      [stated.keptUntil, stated.storedUntil].allSatisfy({ time in
        (10...24).contains(time.utf8.count) && time.allSatisfy("0123456789-:.TZ".contains)
      })
    else {
      throw RPCError(.invalidArgument, "a long list has its limits, and each due study once")
    }
    self.orders = orders
    part = ListPart(
      keptUntil: stated.keptUntil, storedUntil: stated.storedUntil,
      listDigest: DueList.digest(of: orders), studies: UInt64(ids.count),
      orders: UInt32(orders.count))
  }

  var site: String { orders[0].site }

  /// The sentence that the officers sign.
  var statement: String {
    "erase at site \(site), with all copies: \(part.studies) studies, kept until \(part.keptUntil)"
      + " and stored until \(part.storedUntil) (due, list \(part.listDigest.hex))"
  }

  /// Returns the last order of the same list, if that is not finished.
  func runningOrder(among erasures: [Erasure]) -> ErasureOrder? {
    erasures.lists.last { parts in
      parts[0].order?.site == site && parts[0].order?.part?.listDigest == part.listDigest
        && parts.contains { $0.stage != .finished }
    }?.last?.order
  }
}

extension KeyStoreContents {
  /// Gives all orders of a long list in one change, and returns the last one.
  mutating func order(_ list: LongListRequest, _ decision: Decision, at now: Timestamp) throws
    -> ErasureOrder
  {
    var part = list.part
    part.lastNumber = nextOrderNumber(at: now) + UInt64(list.orders.count - 1)
    var last = ErasureOrder()
    for var request in list.orders {
      request.part = part
      last = try order(request, decision, at: now)
      if last.number < part.lastNumber { state.erasures[state.erasures.count - 1].decision = nil }
    }
    return last
  }

  /// Signs a receipt for each long list whose orders have all passed a purge, and returns these
  /// lists. Of a finished list, only the last order stays.
  mutating func signListReceipts(_ reports: NodeReports, at now: Timestamp) throws -> [Erasure] {
    var signed: [Erasure] = []
    for parts in state.erasures.lists {
      var whole = Erasure(joining: parts)
      let number = parts.last?.order?.number
      guard let place = state.erasures.lastIndex(where: { $0.order?.number == number }),
        case let former = state.erasures[place].listOutcome?.stage,
        case let stage = whole.stageOfReceipt, stage != former,
        // The other orders of a finished list are gone, so no later receipt could count them.
        former != .finished
      else { continue }
      // Without a stage, a restore has restarted an order, and the former receipt no longer holds.
      state.erasures[place].listOutcome = stage == nil ? nil : whole.outcome
      state.erasures[place].receipt = nil
      guard let stage else { continue }
      state.erasures[place].listOutcome?.stage = stage
      if !whole.isVoid {
        whole.receipt = try receipt(for: whole, in: parts, reports, at: now)
        state.erasures[place].receipt = whole.receipt
        signed.append(whole)
      }
      guard stage == .finished else { continue }
      let others = Set(parts.dropLast().map(\.order?.number))
      state.erasures.removeAll { others.contains($0.order?.number) }
    }
    return signed
  }
}

extension [Erasure] {
  /// The erasures of each long list, in order.
  var lists: [[Erasure]] {
    Dictionary(grouping: filter { $0.order?.part != nil }) { $0.order?.part?.lastNumber ?? 0 }
      .sorted { $0.key < $1.key }.map(\.value)
  }
}

extension Erasure {
  /// Joins the erasures of a long list into one without ids, which is as far as the slowest.
  init(joining parts: [Erasure]) {
    self = parts[parts.count - 1]
    let part = order?.part ?? ListPart()
    order?.number = part.lastNumber
    order?.subjectIDs = []
    order?.dueDigest = part.listDigest
    order?.signature = []
    stage = parts.map(\.stage).min { $0.rawValue < $1.rawValue } ?? stage
    if stage == .finished, listOutcome?.stage == .finished {
      outcome = listOutcome
      return
    }
    dueAtMilliseconds = parts.map(\.dueAtMilliseconds).max() ?? 0
    let lasting = parts.filter { !$0.isVoid }
    let all = lasting.compactMap(\.outcome)
    let studies = UInt64(lasting.reduce(0) { $0 + ($1.order?.subjectIDs.count ?? 0) })
    outcome = ErasureOutcome(
      number: part.lastNumber,
      erasedFiles: all.map(\.erasedFiles).reduce(0) { $0.addingClamped($1) },
      unknownShadows: all.map(\.unknownShadows).max() ?? 0,
      deletions: (all.last?.deletions ?? []).filter { deletion in
        all.allSatisfy { $0.deletions.contains { $0.slave == deletion.slave } }
      }, movedStudies: Array(all.flatMap(\.movedStudies).prefix(100)),
      lockDays: all.map(\.lockDays).max() ?? 0, isRefused: lasting.isEmpty,
      keepsTombstones: all.contains(where: \.keepsTombstones),
      learners: Array(Set(all.flatMap(\.learners)).sorted().prefix(500)),
      sparedStudies: part.studies - Swift.min(studies, part.studies))
  }

  /// The stage whose receipt holds now, or nil if none does.
  fileprivate var stageOfReceipt: ErasureStage? {
    [.hiding, .purging].contains(stage) ? nil : stage == .finished ? .finished : .deleting
  }

  /// The number under which people see this erasure, or its long list.
  var shownNumber: UInt64 { order?.part?.lastNumber ?? order?.number ?? 0 }

  /// Whether a later order of the same long list stands for this one.
  var isEarlierPart: Bool { order?.part.map { $0.lastNumber != order?.number } == true }
}
