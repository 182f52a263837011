import Base
import Simulator

/// Reads from the cluster, and compares the answers with the model.
///
/// A read may fail during a fault, but its answer must never be wrong. The checks of reads return
/// whether they have got a current answer.
struct Checks {
  let archive: Archive

  private var cluster: Cluster { archive.cluster }

  /// Fetches one slice of a case at a site, and checks the access and the bytes. Returns whether
  /// the answer could be judged.
  @discardableResult func get(slice: Int, of number: Int, at site: String) async -> Bool {
    let before = archive.model
    let file = before.cases[number].files[slice]
    let sfmedir = cluster.desks[site]!
    let path = "/scans/\(scheduler.now)"
    let outcome = await sfmedir("get \(file.id) -o \(path)")
    defer { sfmedir.host.disk.removeFile(path) }
    let steady = archive.model.steadyCases(since: before, for: site)
    guard let one = steady.first(where: { $0.number == number }),
      [.success, .notFound].contains(outcome.status), !outcome.isStale || one.site != site
    else { return false }
    trace.count("checks: get")
    let name = "slice \(slice) of \(one.patient)"
    let isOpen = before.files(of: one, openTo: site).contains { $0.id == file.id }
    trace.expect(isOpen || !outcome.isSuccess, .access, "\(site) has got \(name)")
    trace.expect(!isOpen || outcome.isSuccess, .durability, "\(site) does not find \(name)")
    // Another site gets a pseudonymised file, which ends with the same pixels.
    let count = one.site == site ? .max : 2 * file.pixels.count
    let isEqual = sfmedir.host.disk.content(path)?.suffix(count) == file.bytes.suffix(count)
    trace.expect(!isOpen || isEqual, .durability, "\(name) has other bytes")
    let isOriginal = sfmedir.host.disk.content(path) == file.bytes
    trace.expect(one.site == site || !isOriginal, .access, "\(site) has the original of \(name)")
    return true
  }

  /// Requests the frame or thumbnail of a slice at a site, and checks the pixels and the access. A
  /// frame does not state its age, so access is judged only at another site than the case's own.
  ///
  /// - Parameter mayLag: whether the answer may be 5 s old (docs/design/site.md#the-cache).
  func view(slice: Int, of number: Int, at site: String, asThumbnail: Bool, mayLag: Bool = true)
    async
  {
    let before = archive.model
    let file = before.cases[number].files[slice]
    let outcome = await cluster.desks[site]!("view \(file.id) \(asThumbnail ? "--thumbnail" : "")")
    let steady = archive.model.steadyCases(since: before, for: site)
    guard let one = steady.first(where: { $0.number == number }),
      [.success, .notFound].contains(outcome.status)
    else { return }
    trace.count("checks: view")
    let name = "slice \(slice) of \(one.patient)"
    if outcome.isSuccess, !asThumbnail {
      let isEqual = outcome["frame"].last?["values"] == .array(file.pixels.map { JSONValue($0) })
      trace.expect(isEqual, .durability, "\(name) has other pixels")
    }
    guard one.site != site else { return }
    let isOpen = before.files(of: one, openTo: site).contains { $0.id == file.id }
    if mayLag, isOpen != outcome.isSuccess {
      await scheduler.sleep(for: .seconds(5))
      guard archive.model.steadyCases(since: before, for: site).map(\.number).contains(number)
      else { return }
      return await view(slice: slice, of: number, at: site, asThumbnail: asThumbnail, mayLag: false)
    }
    trace.expect(isOpen || !outcome.isSuccess, .access, "\(site) has seen \(name)")
    trace.expect(!isOpen || outcome.isSuccess, .durability, "\(site) does not see \(name)")
  }

  /// Reads a slice before a change, which fills the cache, and in the same way after it.
  func read(slice: Int, of number: Int, at site: String, around change: () async -> Void) async {
    let views = site != archive.model.cases[number].site && Random.chance(0.5)
    let asThumbnail = Random.chance(0.5)
    func read() async {
      if views {
        await view(slice: slice, of: number, at: site, asThumbnail: asThumbnail)
      } else {
        await get(slice: slice, of: number, at: site)
      }
    }
    await read()
    await change()
    await read()
  }

  /// Checks that each file gives the right answer at its own site at the first attempt.
  func allFilesOpen() async {
    for one in archive.model.cases {
      for slice in one.files.indices {
        let hasAnswer = await get(slice: slice, of: one.number, at: one.site)
        trace.expect(hasAnswer, .durability, "slice \(slice) of \(one.patient) does not open")
      }
    }
  }

  /// Lists the files at a site, and checks them with their labels and consents. Returns whether the
  /// answer was current.
  @discardableResult func list(at site: String) async -> Bool {
    let before = archive.model
    let outcome = await cluster.desks[site]!("ls --files")
    guard outcome.isSuccess, !outcome.isStale else { return false }
    trace.count("checks: ls")
    for one in archive.model.steadyCases(since: before, for: site) {
      let ids = one.files.map(\.id)
      let lines = outcome["file"].filter { ids.contains($0.string("file_id") ?? "") }
      let listed = lines.compactMap { $0.string("file_id") }.sorted()
      let open = before.files(of: one, openTo: site).map(\.id).sorted()
      let problem = "\(site) lists \(listed.count) files of \(one.patient), not \(open.count)"
      trace.expect(listed.allSatisfy(open.contains), .access, problem)
      trace.expect(listed == open, .durability, problem)
      for line in lines where one.site == site {
        let labels = if case .object(let all) = line["labels"] { all } else { JSONObject() }
        trace.expect(
          labels.string("diagnosis") == one.diagnosis, .durability,
          "\(one.patient) has the labels \(labels.line), not \(one.diagnosis ?? "none")")
        trace.expect(
          line.bool("withheld") == one.isWithheld, .durability,
          "the consent of \(one.patient) has changed")
      }
    }
    return true
  }

  /// Queries with a file at a site, and checks that the site may open each result. Returns whether
  /// there was a result.
  @discardableResult func query(with file: Model.File, at site: String) async -> Bool {
    let before = archive.model
    let sfmedir = cluster.desks[site]!
    sfmedir.host.put(file.bytes, at: "/scans/query")
    let outcome = await sfmedir("query /scans/query" + (Random.chance(0.3) ? " --by-code" : ""))
    if outcome.isSuccess { trace.count("checks: query") }
    let found = outcome["result"].compactMap { $0.string("file_id") }
    for one in archive.model.steadyCases(since: before, for: site)
    where !outcome.isStale || one.site != site {
      let open = before.files(of: one, openTo: site).map(\.id)
      trace.expect(
        one.files.map(\.id).filter(found.contains).allSatisfy(open.contains), .access,
        "a query at \(site) finds \(one.patient)")
    }
    return !found.isEmpty
  }

  /// Restores plain files from what the slaves have flushed at this moment.
  ///
  /// - Parameter lost: the number of slaves to leave out.
  func restore(without lost: Int) async {
    let model = archive.model
    let host = Host("rescue")
    defer { host.replaceDisk() }
    let slaves = cluster[.slave].shuffled(using: &scheduler.random).dropFirst(lost)
    let sources = cluster.gather(Array(slaves), on: host)
    let outcome = await Shell(host: host)("admin restore \(sources) --files /restored")
    trace.count("checks: restore")
    for site in cluster.layout.sites {
      let folder = "/restored/\(site)/"
      let manifest = Self.rows(host.disk.content(folder + "manifest.csv"))
      let objections = Self.rows(host.disk.content(folder + "objections.csv")).map { $0["patient"] }
      for one in model.steadyCases(since: model, for: site) where one.site == site {
        for (slice, file) in one.files.enumerated() {
          let row = manifest.first { $0["sha256"] == file.digest }
          let bytes = row?["path"].flatMap { host.disk.content(folder + $0) }
          trace.expect(
            bytes == (file.state == .stored ? file.bytes : nil), .restore,
            "the \(file.state) slice \(slice) of \(one.patient) is "
              + "\(bytes == nil ? "missing" : "restored"); \(outcome)")
          trace.expect(
            bytes == nil || row?["diagnosis"] == one.diagnosis ?? "", .restore,
            "\(one.patient) lacks the diagnosis \(one.diagnosis ?? "(none)")")
        }
        // An erasure takes the Patient ID out of the objection.
        let isErased = one.files.allSatisfy { $0.state == .erased }
        trace.expect(
          isErased || objections.contains(one.patient) == one.isWithheld, .restore,
          "the consent of \(one.patient) has changed")
      }
    }
  }

  /// Restores without one slave, unless another one has lost data.
  func restore() async { await restore(without: cluster.isDamaged ? 0 : 1) }

  private static func rows(_ file: [UInt8]?) -> [[String: String]] {
    guard let file, var table = try? CSVReader(file), let header = table.next() else { return [] }
    return table.map { Dictionary(uniqueKeysWithValues: zip(header.fields, $0.fields)) }
  }

  /// Checks that all daemons serve if the status is healthy apart from its alarms.
  func status() async {
    let start = scheduler.runningTime
    guard await cluster.sfmedir("status")["cluster"].first?.bool("works") == true else { return }
    trace.count("checks: status")
    for daemon in cluster.daemons {
      // The KCE's reports stand for the daemons of other sites, and for silent ones that the
      // configuration does not name: a firewall may hide them.
      let isReported = daemon.name.contains("/") || [.gateway, .web].contains(daemon.role)
      let delay = Duration.seconds(isReported ? 60 : 0)
      guard let since = daemon.downSince, since > .zero, since + delay < start else { continue }
      trace.fail(.status, "the status is healthy, but \(daemon.name) is down")
    }
  }

  /// Waits for a healthy status, and checks all that it promises. No other task may be at work.
  func all() async {
    let status = await cluster.waitUntilHealthy()
    let stored =
      archive.model.cases.flatMap(\.stored).count + (archive.registrar?.people.storedFiles ?? 0)
    await archive.registrar?.check()
    trace.expect(
      status.integer("files") == Int64(stored), .status,
      "the status counts \(status.integer("files") ?? 0) files, not \(stored)")
    await restore(without: cluster.isDamaged ? 0 : Int(status.integer("slaves_may_fail") ?? 0))
    for site in cluster.layout.sites {
      await eventually("the list of \(site)") {
        guard await list(at: site) else { throw NotYet("no answer") }
      }
      let series = archive.model.cases.filter { $0.site == site && !$0.stored.isEmpty }
      guard !series.isEmpty else { continue }
      // The command verifies the digest of each file.
      await cluster.desks[site]?.insist(
        "get \(series.map(\.seriesID).joined(separator: " ")) -o /scans/\(scheduler.now)/")
      guard site == "main", let one = series.first(where: { !$0.isWithheld }) else { continue }
      await eventually("a query at \(site)") {
        guard await query(with: one.stored[0], at: site) else { throw NotYet("no result") }
      }
    }
    if let alarm = cluster.alarms.withoutCause.first {
      trace.fail(.status, "false alarm: \(alarm)")
    }
  }

  /// Lets the slaves' `undo_days` pass until each erasure has its final receipt.
  func erasuresFinish() async {
    for site in cluster.layout.sites {
      await eventually("the erasures of \(site)") {
        let erasures = await cluster.desks[site]!.insist("admin erasure")["erasure"]
        guard let open = erasures.first(where: { $0.string("state") != "finished" }) else { return }
        if open.string("state") == "waiting" {
          await cluster.waitUntilHealthy()
          await cluster.skip(days: cluster.layout.undoDays + 1)
        }
        throw NotYet(open.line)
      }
    }
    // Leave out the slaves with flipped bits: the receipt names their damaged files.
    archive.remains.expectNone(
      on: cluster.daemons.filter { daemon in !cluster.rotten.contains { $0 === daemon } })
  }

  /// Runs `sfmedir check` on what all slaves have flushed.
  func check() async -> Outcome {
    let host = Host("inspector")
    defer { host.replaceDisk() }
    let sources = cluster.gather(cluster[.slave], on: host)
    return await Shell(host: host)("admin check \(sources) --work /work")
  }

  /// Checks that scrubs and repair make all shadows good again, without a read by a person, and
  /// that both `status` and `check` then end with 0.
  func damageIsRepaired() async {
    guard cluster.wasDamaged else { return }
    for slave in cluster.rotten where slave.isEnabled {
      await cluster.sfmedir.insist("admin node scrub \(slave.name)")
    }
    await scheduler.sleep(for: .seconds(5))
    await cluster.waitUntilHealthy()
    for one in archive.model.cases where !one.stored.isEmpty {
      let outcome = await cluster.sfmedir("admin why --verify \(one.stored[0].id)")
      trace.expect(outcome.isSuccess, .status, "\(one.patient) has a bad shadow: \(outcome)")
    }
    // The status does not wait for the last copies of the journal.
    await eventually("a check without problems") {
      let outcome = await check()
      trace.expect(outcome.summary.integer("lost_files") == 0, .durability, "check: \(outcome)")
      guard outcome.isSuccess else { throw NotYet("\(outcome)") }
    }
    trace.count("checks: repair")
    cluster.isDamaged = false
  }
}
