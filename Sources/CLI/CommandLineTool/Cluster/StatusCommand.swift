import ArgumentParser
import Base
import ClusterClient
import Installation
import KeyControl
import Messages
import RPC
import SiteMessages
import Terminal

struct StatusCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show the state of daemons, files and keys.",
    discussion: """
      The first lines say whether your site can store and find, up to when everything is safe, and \
      when all bytes were read. The cluster is healthy if all registered daemons work, no alarm is \
      open, no key and no shadow of any file is known to be missing, no gateway keeps a refused \
      file, and the recovery sheet has left the server. The admin of a site sees its daemons, the \
      slaves and the files. The day on which a slave will be full follows from the last 30 days.

      EXAMPLE
        sfmedir status

      JSON: a line {"type":"daemon"} for each daemon with role, address, state (ok, unreachable, \
      problem, unused), node, version, master, model_version, image_key_version, \
      index_key_version, certificate_expires_milliseconds, problem, workers, \
      for owners and users encoder, encoder_problem, \
      encoder_version, encoders if there are several, \
      jobs (name, waiting, done, failing, running, problem, elsewhere), \
      series_to_derive, sentence_model, reports_to_embed, \
      files_to_recode, files_to_embed and heads (key, classes, pictures, \
      precision, precision_without, obstacle, campaign, by_descriptors), for users findings \
      (cards, learning and obstacle, as in 'sfmedir findings'), for owners text_detector, \
      pixel_limitation, series_to_check, series_check_failed, synthetic_pictures, \
      refused_reports, overdue_reports (both counted up to 64, and null if unknown), \
      heads_with_objectors and studies_in_doubt (null if it is unknown), \
      and for masters and the \
      witness leads, leader, term, commit_index, applied_index, log_bytes; \
      a line {"type":"alarm"} for each open alarm, and {"type":"acknowledged"} for each closed one \
      of the last 30 days, with node, \(RaisedAlarm.keys); \
      a line {"type":"slave"} for each slave with state (ok, full, bad shadows, \
      distrusted, read-only, draining, drained, unreachable, wrong store, given up, lost), \
      problem, \
      \(SlaveHealth.keys); a line {"type":"growth"} for each of the last 12 months and each \
      modality with \(MonthGrowth.keys); \
      one {"type":"cluster"} with cluster, patients, studies, series, \
      files, removed_files, file_bytes, shadows, pending_uploads, pending_deletions, \
      applied_index, level, upgrade_unfinished, upgrade_awaits, repair \
      {\(RepairStatus.keys)}, missing_keys, journal {\(JournalStatus.keys)}, \
      placement_problem, tolerated_slaves, can_store, can_find, slaves_may_fail, \
      not_yet_safe_files (only a gateway has them), \
      all_read_milliseconds, delayed_erasures, sheet_on (nodes that have the recovery sheet), \
      works (healthy apart from alarms and the sheet), \
      operator_certificate_expires_milliseconds, healthy. With --workers \
      only a line {"type":"worker"} for each job with node, \(WorkerStatus.keys).

      Exit codes: 0 the cluster is healthy; 1 it is not; 77 your key was revoked.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Option(
    help: ArgumentHelp(
      "Wait up to this time until the cluster works and all voters have the log.",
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
        if let open {
          cluster = open
        } else {
          cluster = try await connection.connect(output, refreshesDirectory: true)
        }
        if !cluster.person.roles.contains(.operator) { try cluster.require(.admin) }
        if cluster.configuration.learnedRoles.isEmpty { open = cluster }
        var report = await ClusterSurvey.gather(
          cluster, timeout: connection.timeouts.small, isHasty: connection.timeout == nil)
        try Self.checkIsAdmitted(cluster.person, report)
        if report.works, commitIndex == nil { commitIndex = report.newestCommitIndex }
        // Waiting closes no alarm.
        let isSettled = report.works && report.allVotersHave(commitIndex ?? 0)
        // A master that has just started, or a slave, is audited within seconds.
        var gracePeriod = report.awaitsOnlyAudits ? connection.timeouts.small : .zero
        if report.awaitsReports || report.awaitsRecount {
          gracePeriod = min(connection.timeouts.small, .seconds(4))
        }
        if isSettled || Instant.now >= deadline + gracePeriod {
          if workers {
            printWorkers(report, output)
          } else {
            report.growth = await ClusterSurvey.growth(of: report, cluster)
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

  /// Throws if the daemons refuse the person's key. The report would call a working cluster dead,
  /// and advise a restore.
  private static func checkIsAdmitted(_ person: Identity, _ report: ClusterReport) throws {
    let refusals = report.daemons.map { RPCError(.revoked, $0.problem) }
    guard !report.daemons.contains(where: \.isReachable),
      let refusal = refusals.first(where: \.isCallerRevoked)
    else { return }
    guard person.node == FirstPerson.name else { throw CommandFailure(refusal) }
    throw CommandFailure(
      .notPermitted,
      "the key of \(person.node) was revoked, as happens when two officers have joined",
      advice: FirstServer.maintenanceAdvice)
  }

  private func printWorkers(_ report: ClusterReport, _ output: Output) {
    var table = Table([
      .init("node"), .init("job"), .init("steps", .right), .init("failed", .right),
      .init("state", isCut: true),
    ])
    for daemon in report.daemons + report.slaves
    where !daemon.role.servesOneSite || report.isAtOwnSite(daemon) {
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
