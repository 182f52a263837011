import Base
import Enrollment
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

/// Orders outlast their receipts and a restore, until officers lift them.
@Suite(.calls) struct LastingErasureTests {
  private let rules: Rules
  private let patient = [UInt8](repeating: 0xCC, count: 16)
  private let study = [UInt8](repeating: 0xDD, count: 16)
  private var erasures: [Erasure] { rules.contents.state.erasures }

  init() throws { rules = try Rules(["mcs": .master, "mo-1": .imageOwner, "olga": .officer]) }

  private func checked(_ order: ErasureOrder, format: UInt32 = 2) throws -> ErasureRequest {
    try ErasureRequest(order, of: rules.identity("olga"), format: format)
  }

  @discardableResult
  private func order(_ request: ErasureOrder? = nil) throws -> ErasureOrder {
    let order = try checked(request ?? ErasureOrder(subjectIDs: [patient])).order
    return try rules.contents.order(order, Decision(), at: rules.now)
  }

  private func finish(keepsTombstones: Bool = true) {
    let last = erasures.count - 1
    rules.contents.state.erasures[last].stage = .finished
    rules.contents.state.erasures[last].outcome = ErasureOutcome(keepsTombstones: keepsTombstones)
    rules.contents.state.erasures[last].receipt = Receipt(text: "receipt")
  }

  private func restored() throws -> RestoredKeyStore {
    try #require(RestoredKeyStore(try rules.contents.root(), key: rules.recoveryKey))
  }

  @Test func restoredMastersRepeatMoreOrdersThanThereAreReceipts() throws {
    for _ in 1...300 {
      try order()
      finish()
    }
    #expect(erasures.count { $0.receipt != nil } == 101)
    #expect(erasures[0].encodedByteCount < 200)
    rules.contents.follow(LeaderReport(), at: rules.now)
    #expect(erasures.count { $0.stage == .hiding } == 300)
    try order()
  }

  @Test func theStatementChangesWithThePatientsStudies() throws {
    let orders = [[study], [], [Array(study.dropLast()) + [1]]].map {
      ErasureOrder(
        subjectIDs: [patient], patients: [ErasedPatient(patientID: patient, studyIDs: $0)])
    }
    #expect(try Set(orders.map { try checked($0).statement }).count == 3)
    #expect(try checked(orders[0], format: 0).order.patients == [])
    try order(orders[0])
    #expect(try checked(orders[1]).runningOrder(among: erasures) != nil)
    #expect(try checked(orders[2]).runningOrder(among: erasures) == nil)
    var other = orders[0]
    other.subjectIDs = [study]
    #expect(errorOf { try checked(other) }?.code == .invalidArgument)
  }

  @Test func aRefusedOrderIsNeverRepeated() throws {
    let outcome = ErasureOutcome(number: try order().number, isRefused: true)
    rules.contents.follow(LeaderReport(erasure: outcome), at: rules.now)
    rules.contents.follow(LeaderReport(), at: rules.now)
    #expect(erasures[0].isVoid && erasures[0].stage == .finished)
  }

  @Test func onlyAnErasureInForceCanBeLiftedAndIsThenNotRepeated() throws {
    let lift = ErasureOrder(lifts: try order().number)
    #expect(errorOf { try checked(lift, format: 0) }?.reason == .levelTooLow)
    #expect(errorOf { try order(lift) }?.code == .failedPrecondition)
    finish(keepsTombstones: false)
    #expect(errorOf { try order(lift) }?.code == .failedPrecondition)
    finish()
    #expect(errorOf { try order(ErasureOrder(lifts: 7)) }?.code == .notFound)
    let outcome = ErasureOutcome(number: try order(lift).number)
    rules.contents.follow(LeaderReport(erasure: outcome), at: rules.now)
    #expect(erasures.map(\.stage) == [.finished, .finished])
    #expect(errorOf { try order(lift) }?.code == .notFound)
  }

  @Test(arguments: [false, true]) func aRestoreKeepsTheErasureOfASiteUnlessItIsNamed(isUndone: Bool)
    throws
  {
    var store = try restored()
    let number = try order(ErasureOrder(site: "main", wholeSite: true)).number
    rules.contents.advanceRoot(at: rules.now + .days(1))
    store.merge(try restored(), isLater: true)
    try store.keepErasures(except: isUndone ? [number] : [])
    #expect(store.erasures.map(\.isVoid) == [isUndone])
    #expect(store.contents.liveKeys.contains { $0.name.site == "main" } == isUndone)
  }

  @Test(arguments: [true, false]) func aRestoreTakesOnlyGenuineReceipts(hasOrder: Bool) throws {
    var store = try restored()
    let order = try order(ErasureOrder(subjectIDs: [patient, study]))
    let whole = ReceiptText(
      erasure: erasures[0], parts: [], contents: rules.contents, reports: NodeReports()
    )
    .text(at: rules.now)
    #expect(whole.contains("whoever has the site's id secret can test"))
    let text = hasOrder ? whole : String(SavedReceipt.readablePart(of: whole))
    let key = try rules.contents.authority(at: rules.now).key
    let signature = hasOrder ? [] : key.signature(for: Array(text.utf8))
    let forged = Array(text.replacing("cccc", with: "cccd").utf8)
    let takesForged = store.take(SavedReceipt(text: forged, signature: signature))
    let takesGenuine = store.take(SavedReceipt(text: Array(text.utf8), signature: signature))
    #expect(takesForged == nil && takesGenuine == 1)
    try store.keepErasures(except: [])
    let kept = try #require(store.erasures.first?.order)
    #expect((kept.number, kept.site, kept.subjectIDs) == (order.number, "main", [patient, study]))
    #expect(store.isSigned(kept) && store.erasures.map(\.stage) == [.hiding])
  }
}
