import Base
import Messages
import Monitoring
import RPC

extension DaemonStatusReply {
  init(_ workers: Workers) {
    let now = workers.clock.wallMilliseconds()
    self.init(
      version: Build.version,
      workers: workers.statuses.map {
        WorkerStatus(
          name: $0.name, busy: $0.isBusy, steps: $0.steps, failures: $0.failures,
          problem: $0.problem.shortened(toBytes: 300),
          failingSeconds: $0.problem.isEmpty
            ? 0 : (now - min(now, $0.failingSinceMilliseconds)) / 1000)
      })
  }

  /// The first worker that has been failing for five minutes, or nil if there is none. A shorter
  /// failure may only be a wait for a failover or a restart.
  public var stuckWorker: WorkerStatus? { workers.first { $0.failingSeconds >= 300 } }

  func collect(into page: inout MetricsPage) {
    for worker in workers {
      let labels = [("worker", worker.name)]
      page.gauge(
        "sfmedir_worker_failing_seconds", "How long all steps of a background job have failed.",
        worker.failingSeconds, labels)
      page.counter(
        "sfmedir_worker_failures_total", "Failed steps of a background job.", worker.failures,
        labels)
    }
  }
}
