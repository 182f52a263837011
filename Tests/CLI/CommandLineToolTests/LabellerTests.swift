import Base
import ImagePipeline
import Messages
import Terminal
import TestScheduling
import Testing

@testable import ClusterClient

@Suite(.computes) struct LabellerTests {
  private let requests = Locked<[LabelRequest]>([])
  private let series = SeriesID(marking: sha256([])).bytes

  /// Its owner has one series of two files.
  private var labeller: Labeller {
    Labeller { request in
      requests.withLock { $0.append(request) }
      return request.changes.map { _ in
        TargetOutcome(ids: [series], counts: SubjectCounts(files: 2))
      }
    }
  }

  private var labelled: [SubjectTarget.Name?] {
    requests.withLock { $0 }.flatMap(\.changes).filter { !$0.labels.isEmpty }.map(\.target?.name)
  }

  @Test(arguments: [(10_000, 1, 10), (1000, 1000, 2)])
  func callsAreFewAndBounded(rows: Int, valueBytes: Int, calls: Int) async throws {
    let label = Label(key: "k", value: String(repeating: "v", count: valueBytes))
    _ = try await labeller.apply(
      (0..<rows).map { LabelAssignment(target: .uid("1.\($0)"), labels: [label]) })
    let sizes = requests.withLock { $0 }.map { $0.encoded().count }
    #expect(sizes.count == calls && sizes.allSatisfy { $0 < 710_000 })
    #expect(labelled.count == rows)
  }

  @Test func onlyAllFilesOfASeriesStandForIt() async throws {
    let labels = [Label(key: "finding", value: "bleed")]
    let files = [1, 2].map { FileID(marking: sha256([$0])) }
    _ = try await labeller.apply(labels, toFiles: [files[0]])
    _ = try await labeller.apply(labels, toFiles: files)
    #expect(labelled == [.id(files[0].bytes), .id(series)])
  }

  @Test(arguments: ["uid,level,k\n1.1,series,a\n1.2,series,b", "uid,accession,k\n1.1,,a\n,A,b"])
  func twoNamesOfOneSeriesMustAgree(table: String) async throws {
    let rows = try LabelFile.rows(
      of: Array(table.utf8), path: "t")
    let failure = await #expect(throws: CommandFailure.self) { try await labeller.apply(rows) }
    #expect(failure?.message == "t line 3: t line 2 gives the same series another value of 'k'")
    #expect(labelled.isEmpty)
  }
}
