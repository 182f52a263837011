import Messages
import Monitoring
import RPC
import SiteMessages

extension FeatureHost {
  /// Adds the methods that return only sums of the whole site.
  func registerStatus(on router: inout Router) {
    router.unary(ImageUserMethods.siteHealth) { [self] _, context in
      let resources = core.resources
      let options = CallOptions(within: context, atMost: .seconds(4))
      async let cluster = try? resources.link.run {
        try await resources.master.unary(MasterCloudMethods.clusterStatus, Empty(), options)
      }
      async let daemons = try? core.keyControl?.unary(TrustMethods.progress, Empty(), options)
      let own = await status(context)
      return await SiteHealthReply(cluster: cluster, user: own, daemons: daemons)
    }
    router.unary(ImageUserMethods.getGrowth) { [core] _, _ in
      try await core.growth.reply(from: core.originals.index)
    }
    router.unary(ImageUserMethods.userStatus) { [self] in await status($1) }
  }

  private func status(_ context: CallContext) async -> NodeStatusReply {
    let index = core.originals.index
    let site = core.site
    var reply = await core.status.reply(context, link: core.resources.link)
    // The status should not lag behind an upload that has just ended.
    let snapshot = reply.master.isEmpty ? nil : await site.currentIndex(timeout: .seconds(1))
    for feature in features { await feature.describe(in: &reply, index: snapshot, at: site) }
    if let snapshot, snapshot.isComplete, snapshot.problem.isEmpty {
      reply.seriesToDerive =
        (try? await snapshot.index.whole.seriesToDerive(at: core.resources.site)) ?? 0
    }
    if reply.problem.isEmpty { reply.problem = await index.outage }
    if reply.problem.isEmpty {
      reply.problem = await index.unopenedText(of: core.resources.site) ?? ""
    }
    await index.describe(in: &reply)
    reply.jobs = jobs.statuses
    return reply
  }

  package func collect(into metrics: inout MetricsPage) {
    core.resources.readers.collect(into: &metrics)
    let usage = core.originals.cache.folder.usage
    metrics.gauge("sfmedir_cache_bytes", "Size of the cache on disk.", UInt64(usage.bytes))
    for (outcome, count) in [("hit", usage.hits), ("miss", usage.misses)] {
      metrics.counter(
        "sfmedir_cache_reads_total", "Entries that the cache had, or had to get.", count,
        [("outcome", outcome)])
    }
  }
}
