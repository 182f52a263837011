import Base
import Cases
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing

@testable import SiteClient

@Suite(.computes) struct LabellerTests {
  private let requests = Locked<[LabelRequest]>([])
  private let undos = Locked(0)
  private let series = SeriesID(marking: sha256([])).bytes

  /// Its owner has one series of two files, and ends after so many calls that change it.
  private func labeller(failingAfter limit: Int = .max) -> Labeller {
    Labeller { changes, _, isPreview in
      guard isPreview || requests.withLock({ $0.count }) < limit else {
        throw RPCError(.unavailable, "gone")
      }
      if !isPreview { requests.withLock { $0.append(LabelRequest(changes: changes)) } }
      return changes.map { _ in
        TargetOutcome(ids: [series], counts: SubjectCounts(files: 2), changed: true)
      }
    }
  }

  private func run(_ rows: [LabelAssignment], by labeller: Labeller) async throws
    -> LabelImport.Report
  {
    let transaction = LabelImport.Transaction(
      labeller: labeller, take: { _ in },
      abandon: {
        undos.withLock { $0 += 1 }
        return true
      })
    return try await LabelImport(rows, by: labeller, in: transaction).run(isPreview: false)
  }

  private var labelled: [SubjectTarget.Name?] {
    requests.withLock { $0 }.flatMap(\.changes).filter { !$0.labels.isEmpty }.map(\.target?.name)
  }

  private func rows(_ count: Int, valueBytes: Int = 1) -> [LabelAssignment] {
    let label = Label(key: "k", value: String(repeating: "v", count: valueBytes))
    return (0..<count).map { LabelAssignment(target: .uid("1.\($0)"), labels: [label]) }
  }

  @Test(arguments: [(10_000, 1, 10), (1000, 1000, 2)])
  func callsAreFewAndBounded(count: Int, valueBytes: Int, calls: Int) async throws {
    _ = try await labeller().apply(rows(count, valueBytes: valueBytes))
    let sizes = requests.withLock { $0 }.map { $0.encoded().count }
    #expect(sizes.count == calls && sizes.allSatisfy { $0 < 710_000 })
    #expect(labelled.count == count)
  }

  @Test func onlyAllFilesOfASeriesStandForIt() async throws {
    let labels = [Label(key: "finding", value: "bleed")]
    let files = [1, 2].map { FileID(marking: sha256([$0])) }
    _ = try await labeller().apply(labels, toFiles: [files[0]])
    _ = try await labeller().apply(labels, toFiles: files)
    #expect(labelled == [.id(files[0].bytes), .id(series)])
  }

  @Test(arguments: [
    "uid,level,k\n1.1,series,a\n1.2,series,b", "uid,accession,k\n1.1,,a\n,A,b",
    "uid,level,k\n1.1,series,a\n1.1,,b",
  ])
  func twoNamesOfOneSeriesMustAgree(table: String) async throws {
    let report = try await run(
      LabelFile(Array(table.utf8), named: "t", .init()).rows, by: labeller())
    #expect(report.isRefused && labelled.isEmpty)
    #expect(
      report.results.map(\.failure?.message) == [
        nil, "t line 2 gives the same series another value of 'k'",
      ])
  }

  @Test func anImportIsRenewedWhileACallRuns() async throws {
    let taken = Locked<[LabelImport.Transaction.Step]>([])
    let slow = Labeller { changes, _, _ in
      await eventually { taken.withLock { $0.count } > 2 }
      return changes.map { _ in TargetOutcome(ids: [series], changed: true) }
    }
    let transaction = LabelImport.Transaction(
      labeller: slow, take: { step in taken.withLock { $0.append(step) } }, abandon: { false },
      renewalPause: .milliseconds(1))
    _ = try await LabelImport(rows(1), by: labeller(), in: transaction).run(isPreview: false)
    let steps = taken.withLock { $0 }
    #expect(steps.prefix(3) == [.begin, .renew, .renew] && steps.contains(.finish))
  }

  @Test func anImportThatBreaksOffIsTakenBack() async throws {
    let interruption = await #expect(throws: LabelImport.Interruption.self) {
      try await run(rows(1001), by: labeller(failingAfter: 1))
    }
    #expect(interruption?.isUndone == true && labelled.count == 1000 && undos.withLock { $0 } == 1)
  }
}
