import Base
import ClusterClient
import SiteMessages

/// What `status` says about the queue of an owner's or a user's daemon.
extension NodeStatusReply {
  /// One line for each job that has work or a problem, or one line if none has.
  var jobLines: [String] {
    let lines = jobs.compactMap { job in job.state.map { "job '\(job.name)' of \(node): \($0)" } }
    return lines.isEmpty && !jobs.isEmpty ? ["jobs of \(node): nothing waits"] : lines
  }

  var jobsJSON: JSONValue { .array(jobs.map { .object(JSONObject(of: $0)) }) }
}

extension JobStatus {
  fileprivate var state: String? {
    guard waiting > 0 || failing > 0 || !problem.isEmpty else { return nil }
    let counts = "\(waiting) waiting, \(done) done" + (failing > 0 ? ", \(failing) failing" : "")
    return [counts, elsewhere ? "another daemon runs it" : "", problem].filter { !$0.isEmpty }
      .joined(separator: "; ")
  }
}
