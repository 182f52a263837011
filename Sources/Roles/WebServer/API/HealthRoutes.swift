import Base
import Cases
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// The route with the answers of `sfmedir status`, as far as the site's daemons know them. It
/// changes nothing.
struct HealthRoutes {
  let context: RequestContext

  func describe() async throws -> HTTPResponse {
    _ = try context.parameters([])
    async let growth = try? context.site.growth()
    let reply = try await context.site.health()
    let nodes = reply.daemons?.nodes ?? []
    let user = reply.user ?? NodeStatusReply()
    let health = ArchiveHealth(
      state: reply.cluster,
      daemons: users(user, nodes) + (await owners(nodes)),
      alarms: nodes.flatMap { $0.verdict?.alarms ?? [] })
    let state = reply.cluster ?? ClusterStatusReply()
    func time(_ milliseconds: UInt64) -> JSONValue {
      milliseconds == 0 ? .null : .time(milliseconds)
    }
    let unsafeFiles = nodes.reduce(UInt64(0)) {
      $0.addingClamped($1.verdict?.unsafeFiles?.count ?? 0)
    }
    let messages = nodes.reduce(UInt64(0)) {
      $0.addingClamped($1.verdict?.unsafeFiles?.waitingMessages ?? 0)
    }
    let pixels = await context.site.pixelStatus() ?? PixelStatus()
    let backlogs: JSONObject = [
      "series_to_check": JSONValue(pixels.waitingSeries),
      "shadows_to_repair": JSONValue(state.repair?.pendingShadows ?? 0),
      "shadows_without_slave": JSONValue(state.repair?.waitingShadows ?? 0),
      "messages_to_apply": JSONValue(messages),
      "files_to_embed": JSONValue(user.filesToEmbed),
      "files_to_recode": JSONValue(user.filesToRecode),
      "series_to_derive": JSONValue(user.seriesToDerive),
      "reports_to_embed": JSONValue(user.reportsToEmbed),
      "files_to_index": JSONValue(user.storedFiles - min(user.storedFiles, user.indexedFiles)),
    ]
    return HTTPResponse(json: [
      "store_problem": .string(health.storeProblem ?? ""),
      "store_doubt": .string(health.storeWarning ?? ""),
      "find_problem": .string(health.findProblem ?? ""),
      "find_doubt": .string(health.findWarning ?? ""), "slaves_may_fail": JSONValue(health.margin),
      "safe_until": time(state.journal?.safeUntilMilliseconds ?? 0),
      "not_yet_safe_files": JSONValue(unsafeFiles),
      "all_read_at": time(health.allReadAt?.milliseconds ?? 0),
      "slaves": .list(state.slaves.map(Self.json)), "backlogs": .object(backlogs),
      "daemons": reply.daemons == nil ? .null : .list(nodes.map(Self.json)),
      "pixel_limitation": .string(pixels.takesSynthetic ? "" : pixels.limitation),
      "findings": .object((user.findings ?? FindingsReply()).cardsJSON),
      "mirrors": .list(nodes.flatMap(Self.mirrors)),
      "encoders": user.encodersJSON, "encoder_problem": .string(user.encoderProblem),
      "loss_alarms_at": JSONValue(reply.daemons?.holding ?? []),
      "growth": Self.json(await growth ?? GrowthReply()),
    ])
  }

  private static func json(_ growth: GrowthReply) -> JSONValue {
    if growth.countedAtMilliseconds == 0 { return .null }
    let months = growth.months.map { part -> JSONObject in
      [
        "month": .string(part.month), "modality": .string(part.modality),
        "files": JSONValue(part.files), "bytes": JSONValue(part.bytes),
      ]
    }
    return .object(["counted_at": .time(growth.countedAtMilliseconds), "months": .list(months)])
  }

  private func users(_ user: NodeStatusReply, _ nodes: [NodeProgress]) -> [ArchiveHealth.Daemon] {
    guard user.problem.isEmpty else { return [.init(.imageUser, problem: user.problem)] }
    // This daemon has just answered, so a problem that it has reported is only a warning.
    let reported = nodes.first { $0.node == user.node && $0.reports }.flatMap(Self.problem)
    return [.init(.imageUser, problem: reported, stillServes: true)]
  }

  private func owners(_ nodes: [NodeProgress]) async -> [ArchiveHealth.Daemon] {
    guard await Site(context.web.site.own).ownerAnswers() else {
      return [.init(.imageOwner, problem: "no image owner answers")]
    }
    return nodes.filter { $0.role == Role.imageOwner.rawValue && $0.reports }.map {
      .init(
        .imageOwner, problem: Self.problem(of: $0), stillServes: $0.verdict?.stillServes == true)
    }
  }

  private static func problem(of node: NodeProgress) -> String? {
    guard let problem = node.verdict?.problem, !problem.isEmpty else { return nil }
    return problem
  }

  private static func mirrors(of node: NodeProgress) -> [JSONObject] {
    (node.verdict?.mirrors ?? []).map { mirror in
      var object = mirror.json
      object["gateway"] = .string(node.node)
      // The last report of a silent gateway says nothing about the present.
      if !node.reports { object["state"] = "unknown" }
      return object
    }
  }

  private static func json(_ slave: SlaveHealth) -> JSONObject {
    [
      "node": .string(slave.node), "state": .string(slave.stateName), "well": .bool(slave.isWell),
      "stored_bytes": JSONValue(slave.storedBytes), "free_bytes": JSONValue(slave.freeBytes),
      "growth_bytes_per_day": JSONValue(slave.growthBytesPerDay),
      "full_at": slave.fullAtMilliseconds == 0 ? .null : .time(slave.fullAtMilliseconds),
      "backlog_bytes": JSONValue(slave.bucket?.backlogBytes ?? 0),
      "unlocked_bytes": JSONValue(slave.bucket?.unlockedBytes ?? 0),
      "lock_problem": .string(slave.reachable ? slave.bucket?.lockProblem ?? "" : ""),
    ]
  }

  private static func json(_ node: NodeProgress) -> JSONObject {
    [
      "node": .string(node.node), "role": .string(node.role), "reports": .bool(node.reports),
      "problem": .string(node.verdict?.problem ?? ""),
      "alarms": JSONValue(node.verdict?.alarms ?? []),
      "refused_files": JSONValue(node.verdict?.unsafeFiles?.refused ?? 0),
      "waiting_messages": JSONValue(node.verdict?.unsafeFiles?.waitingMessages ?? 0),
      "refused_messages": JSONValue(node.verdict?.unsafeFiles?.refusedMessages ?? 0),
    ]
  }
}
