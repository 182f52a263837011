import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct StatusCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show the state of daemons, files and keys.",
    discussion: """
      The cluster is healthy if all daemons work, and no key and no shadow of any file is known \
      to be missing. The admin of a site sees its daemons, the slaves and the files.

      EXAMPLE
        sfmedir status

      JSON: a line {"type":"daemon"} for each daemon with role, address, state (ok, unreachable, \
      problem), node, version, master, model_version, image_key_version, index_key_version, \
      certificate_expires_milliseconds, problem, workers, for owners and users encoder, \
      encoder_version, images_to_recode, images_to_embed and heads (key, classes, pictures, \
      precision, precision_without, obstacle, campaign, by_descriptors), and for masters and the \
      witness leads, leader, term, commit_index, applied_index, log_bytes; \
      a line {"type":"alarm"} for each recent alarm with node, \(RecentAlarm.keys); \
      a line {"type":"slave"} for each slave with state (ok, full, bad shadows, \
      distrusted, read-only, draining, drained, unreachable, given up, lost), \
      \(SlaveHealth.keys); one {"type":"cluster"} with cluster, patients, studies, series, \
      images, removed_images, \
      image_bytes, shadows, pending_uploads, pending_deletions, applied_index, level, repair \
      {\(RepairStatus.keys.withImageKeys)}, missing_keys, backup_at_milliseconds, \
      operator_certificate_expires_milliseconds, healthy. With --workers \
      only a line {"type":"worker"} for each job with node, \(WorkerStatus.keys).

      Exit codes: 0 the cluster is healthy; 1 it is not.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Option(
    help: ArgumentHelp(
      "Wait up to this time until the cluster is healthy and all voters have the log.",
      valueName: "seconds"))
  var wait = 0

  @Flag(help: "Show the background jobs of all daemons instead.") var workers = false

  func validate() throws {
    guard (0...86_400).contains(wait) else {
      throw ValidationError("--wait must be 0 to 86400 seconds, not \(wait)")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let deadline = Instant.now + .seconds(wait)
    var commitIndex: UInt64?
    var open: ClusterConnection?
    while true {
      do {
        let cluster: ClusterConnection
        if let open { cluster = open } else { cluster = try await connection.connect(output) }
        if !cluster.person.roles.contains(.operator) { try cluster.require(.admin) }
        open = cluster
        let report = await ClusterReport.gather(cluster, timeout: connection.timeouts.small)
        if report.isHealthy, commitIndex == nil { commitIndex = report.newestCommitIndex }
        let isSettled = report.isHealthy && report.allVotersHave(commitIndex ?? 0)
        // A master that has just started, or a slave, is audited within seconds.
        let patience = report.awaitsOnlyAudits ? connection.timeouts.small : .zero
        if isSettled || Instant.now >= deadline + patience {
          if workers {
            await printWorkers(report, cluster, output)
          } else {
            report.print(to: output)
          }
          return report.isHealthy ? .success : .someFailed
        }
      } catch let failure as CommandFailure
        where failure.status == .unavailable && Instant.now < deadline
      {
        // This command may have to join, and the key control entity may not run yet.
      }
      try await Runtime.clock.sleep(for: .seconds(1))
    }
  }

  private func printWorkers(_ report: ClusterReport, _ cluster: ClusterConnection, _ output: Output)
    async
  {
    var others: [ClusterReport.Daemon] = []
    for case (let role, let address?) in [
      (Role.gateway, cluster.configuration.gateway), (.web, cluster.configuration.web),
      (.participant, cluster.configuration.participant),
    ] { others.append(ClusterReport.Daemon(role: role, address: "\(address)")) }
    others = await others.concurrentMap { [timeout = connection.timeouts.small] in
      var daemon = $0
      guard let address = Address(daemon.address) else { return daemon }
      await daemon.inspect(cluster.channel(to: address, role: daemon.role), timeout)
      return daemon
    }
    var table = Table([
      .init("node"), .init("job"), .init("steps", .right), .init("failed", .right),
      .init("state", isCut: true),
    ])
    for daemon in report.daemons + report.slaves + others {
      if daemon.workers.isEmpty { table.add([daemon.name, "-", "-", "-", "does not answer"]) }
      for worker in daemon.workers {
        var line = JSONObject("worker", of: worker)
        line["node"] = .string(daemon.name)
        output.emit(line)
        table.add([daemon.name, worker.name, "\(worker.steps)", "\(worker.failures)", worker.state])
      }
    }
    output.print(table)
    guard !report.isHealthy else { return }
    output.print(output.styled("the cluster is not healthy; 'sfmedir status' says why", .yellow))
  }
}
