import Base
import Enrollment
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

/// A list of due studies that takes several orders has one decision and one receipt.
@Suite(.calls) struct LongListTests {
  private let rules: Rules
  private let limits = ListPart(keptUntil: "2026-12-31", storedUntil: "2027-01-08T09:14:07Z")

  init() throws { rules = try Rules(["mcs": .master]) }

  private func request(_ bytes: [UInt8]) throws -> LongListRequest {
    let orders = bytes.map {
      let id = [0xDD] + [UInt8](repeating: $0, count: 15)
      return ErasureOrder(subjectIDs: [id], dueDigest: id, part: limits)
    }
    let officer = try #require(Identity(cluster: "test", role: .officer, node: "eva"))
    return try LongListRequest(orders, of: officer, format: 2)
  }

  /// Lets the leader end the stage of one order, and all nodes purge. Returns the new receipts.
  @discardableResult
  private func advance(_ place: Int, isRefused: Bool = false) throws -> [String] {
    let erasure = rules.contents.state.erasures[place]
    let outcome = ErasureOutcome(
      number: erasure.order?.number ?? 0, erasedFiles: 5, stage: erasure.stage,
      isRefused: isRefused)
    let leader = LeaderReport(
      voters: ["mcs"], erasure: outcome,
      completedOrders: rules.contents.state.erasures.compactMap(\.order?.number))
    rules.contents.follow(leader, at: rules.now)
    var reports = NodeReports()
    reports.record(leader)
    reports.record(NodeReport(purge: PurgeResult(round: .max)), from: "mcs")
    return try rules.contents.signReceipts(reports, at: rules.now).compactMap(\.receipt?.text)
  }

  @Test func theReceiptWaitsForAllOrdersAndNamesWhatWasSpared() throws {
    let list = try request([1, 2, 3])
    #expect(list.statement.contains(": 3 studies, kept until 2026-12-31 and stored until 2027"))
    let last = try rules.change { try $0.order(list, Decision(), at: $1) }
    #expect(list.runningOrder(among: rules.contents.state.erasures) == last)
    let before = rules.contents
    #expect(try advance(0).isEmpty && advance(1, isRefused: true).isEmpty)
    #expect(!rules.contents.needsRoot(after: before))
    let first = try advance(2)
    let ids = DueList.text(ofStudiesIn: rules.contents.state.erasures)
    #expect(first.count == 1 && ids.count == 2 * 33)
    for text in ["(10 files):\n  2 studies", sha256(ids).hex, "or a hold:\n  1 study\n"] {
      #expect(first.first?.contains(text) == true, "\(text)")
    }
    #expect(try [0, 0, 2].flatMap { try advance($0) }.isEmpty)
    #expect(try advance(2).map { $0.contains("Finished:") && $0.contains("2 studies") } == [true])
    let whole = Erasure(joining: rules.contents.state.erasures)
    #expect(rules.contents.state.erasures.map(\.order) == [last] && whole.receipt != nil)
    #expect(whole.outcome?.erasedFiles == 10 && whole.outcome?.sparedStudies == 1)
  }

  @Test func theSentenceChangesWithEachOrderAndNoStudyComesTwice() throws {
    #expect(try request([1, 2]).statement != request([1, 3]).statement)
    #expect(errorOf { try request([1, 1]) }?.code == .invalidArgument)
  }

  @Test func aHoldKeepsTheShadowsThatNoObjectHas() {
    rules.contents.follow(LeaderReport(heldSites: ["north"]), at: rules.now)
    let order = ErasureOrder(site: "main", unknownShadows: true)
    #expect(rules.refusal { try $0.order(order, Decision(), at: $1) }?.reason == .underHold)
  }
}
