import SiteMessages
import TestScheduling
import Testing

@testable import CommandLineTool

@Suite(.computes) struct JobStatusTests {
  @Test func theStatusNamesOnlyJobsWithWorkOrAProblem() {
    var status = NodeStatusReply(node: "mo-1", jobs: [JobStatus(name: "merge", done: 3)])
    #expect(status.jobLines == ["jobs of mo-1: nothing waits"])
    status.jobs += [
      JobStatus(name: "pixels", waiting: 12, done: 30, failing: 1, problem: "no shadows"),
      JobStatus(name: "embed", waiting: 5, elsewhere: true),
    ]
    #expect(
      status.jobLines == [
        "job 'pixels' of mo-1: 12 waiting, 30 done, 1 failing; no shadows",
        "job 'embed' of mo-1: 5 waiting, 0 done; another daemon runs it",
      ])
  }
}
