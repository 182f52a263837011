import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct StatusCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show the state of the cluster: daemons, slaves, images, keys, certificates.",
    discussion: """
      EXAMPLE
        sfmedir status

      JSON: a line {"type":"daemon"} for each daemon with role, address, state (ok, unreachable, \
      problem), node, version, master, model_version, image_key_version, index_key_version, \
      certificate_expires_milliseconds, problem, for owners and users encoder, \
      encoder_version, images_to_embed and heads (key, classes, pictures, precision, \
      precision_without, obstacle, campaign, by_descriptors), and for masters and the \
      witness leads, leader, term, commit_index, applied_index, log_bytes; \
      a line {"type":"slave"} for each slave with \
      node, address, state (ok, full, bad shadows, distrusted, read-only, draining, drained, \
      unreachable, given up, lost), reachable, shadows, stored_bytes, free_bytes, reserve_bytes, \
      read_only, corrupt_shadows, bad_shadows, placed_shadows, unknown_shadows, garbage_shadows, \
      distrusted, condition, replacement, given_up, host, rack, zone, last_seen_milliseconds, \
      last_audit_milliseconds, last_full_scrub_milliseconds, scrubbed_bytes, scrub_findings, \
      message, version; one {"type":"cluster"} with cluster, images, image_bytes, shadows, \
      pending_uploads, pending_deletions, applied_index, level, repair (pending_images, \
      pending_shadows, pending_bytes, balancing_shadows, waiting_shadows, done_shadows, \
      done_bytes, failed_attempts, bytes_per_second, seconds_left, fewest_losses_survived, \
      lost_images, rebuilt_shadows, copied_shadows, made_bytes, passes, off, last_problem), \
      operator_certificate_expires_milliseconds, healthy.

      Exit codes: 0 the cluster is healthy; 1 it is not; see docs/command-line.md.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions

  @Option(
    help: ArgumentHelp(
      "Wait up to this time until the cluster is healthy and all voters have the log.",
      valueName: "seconds"))
  var wait = 0

  func validate() throws {
    guard (0...86_400).contains(wait) else {
      throw ValidationError("--wait must be 0 to 86400 seconds, not \(wait)")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let deadline = ContinuousClock.now + .seconds(wait)
    var commitIndex: UInt64?
    var open: ClusterConnection?
    while true {
      do {
        let cluster: ClusterConnection
        if let open { cluster = open } else { cluster = try await connection.connect(output) }
        try cluster.require(.operator)
        open = cluster
        let report = await ClusterReport.gather(cluster, timeout: connection.timeouts.small)
        if report.isHealthy, commitIndex == nil { commitIndex = report.newestCommitIndex }
        let isSettled = report.isHealthy && report.allVotersHave(commitIndex ?? 0)
        if isSettled || ContinuousClock.now >= deadline {
          report.print(to: output)
          return report.isHealthy ? .success : .someFailed
        }
      } catch let failure as CommandFailure
        where failure.status == .unavailable && ContinuousClock.now < deadline
      {
        // This command may have to join, and the key control entity may not run yet.
      }
      try await Task.sleep(for: .seconds(1))
    }
  }
}
