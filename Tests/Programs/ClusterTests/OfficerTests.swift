import Base
import Enrollment
import Foundation
import ImageTestSupport
import Messages
import TestScheduling
import TestSupport
import Testing

/// The work of officers and auditors, with real daemons.
@Suite(.calls, .serialized) struct OfficerTests {
  @Test func officersOfTwoSitesShareAndDecide() async throws {
    try await TestCluster.withSecondSite { cluster, north in
      try await anotherSiteOpensOnlyWhatIsGrantedAndTheAuditNamesEveryReader(cluster, north)
      try await oneOfficerAloneAddsNoMasterAndErasesNoSite(cluster, north)
    }
  }

  private func anotherSiteOpensOnlyWhatIsGrantedAndTheAuditNamesEveryReader(
    _ cluster: TestCluster, _ north: Person
  ) async throws {
    let admin = cluster.admin
    let paths = try cluster.files(in: await cluster.phantoms(6)).filter { $0.hasSuffix(".dcm") }
    try await cluster.allowFaces(in: "research")
    let id = try await admin.ids("upload", paths[0], "--label", "patient=4711")[0]
    try await admin.lines("collection", "add", "research")
    let shared = try await admin.ids("upload", paths[1], "--collection", "research")
    #expect(try await north.ids("ls", "--all") == [])
    #expect(try await north.status("grant", "add", "main:research", "north") == 77)
    #expect(try await admin.status("grant", "add", "default", "north") == 65)
    try await admin.lines("grant", "add", "research", "north")
    #expect(try await north.ids("ls", "--all") == [])
    try await north.lines("grant", "accept", "main:research")
    try await cluster.eventually {
      try await north.run(["query", paths[0]]).lines.compactMap { $0["file_id"]?.text } == shared
    }
    try await admin.lines("collection", "move", "research", id)
    #expect(try await north.ids("query", paths[0], "--purpose", "tumour board") == [id] + shared)
    try await cluster.person("rita", "reader").lines(
      "get", id, "-o", cluster.directory.path("seen"))
    let reads = try await admin.lines("audit", "--id", id).filter {
      $0["action"]?.text == "opened"
    }
    let readers = Set(
      reads.map {
        "\($0["site"]?.text ?? "") \($0["person"]?.text?.suffix(4) ?? "") "
          + "\($0["purpose"]?.text ?? "")"
      })
    #expect(readers == ["north nora tumour board", "main rita "])

    try await admin.lines("study", "withhold", "--patient", "4711")
    #expect(try await north.ids("query", paths[0]) == shared)
    let export = try await admin.lines(
      "export", cluster.directory.path("cohort"), "--site", "main")
    #expect(export.compactMap { $0["file_id"]?.text } == shared)
    #expect(export.last?["withheld"]?.number == 1)
    #expect(try await admin.status("collection", "move", "research", id) == 77)
    #expect(try await cluster.get(id, like: paths[0]).isIdentical)
    try await north.lines("grant", "withdraw", "main:research")
    try await cluster.eventually { try await north.ids("ls", "--all") == [] }
    try await north.lines("grant", "accept", "main:research")
    try await admin.lines("grant", "withdraw", "research", "north")
    try await cluster.eventually { try await north.ids("ls", "--all") == [] }
    #expect(
      try await Thief(of: cluster.state("mu-2"), in: cluster).keys().versions(
        .image(.init(site: "main", name: "research"))) == [])
  }

  private func oneOfficerAloneAddsNoMasterAndErasesNoSite(
    _ cluster: TestCluster, _ north: Person
  ) async throws {
    let admin = cluster.admin
    let token = cluster.directory.path("mcs-9.join")
    let kept = try await admin.ids("ls")
    try #require(kept.count == 2)
    try await north.lines("upload", cluster.phantoms(3, seed: 2))
    try await cluster.requireTwoOfficers()
    for command in [
      ["member", "add", "mcs-9", "--role", "mcs", "--out", token],
      ["rm", "--erase", "--wait", "--whole-site", "north"],
    ] {
      for _ in 0..<2 { #expect(try await admin.run(command).status == 75) }
      let decision = try #require(await north.lines("decision").first)
      #expect(decision["signed_by"]?.texts == ["operator-1"])
      #expect(try await north.ids("ls", "--all").count == 3)
      try await north.lines("decision", "--sign", #require(decision["id"]?.text))
      let outcome = try await admin.run(command)
      #expect(outcome.status == 0, "\(outcome.errors)")
    }
    #expect(try await north.ids("ls", "--all") == [])
    #expect(try await admin.ids("ls") == kept)
  }

  @Test func anOfficerFindsFilesOnlyAsAReaderOrInAnEmergency() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      try await auditAndErasureTakeASeriesOnlyFromPeopleWhoCanFindItsFiles(cluster)
      try await anEmergencyAccessRaisesAnAlarmInEveryJournal(cluster)
    }
  }

  private func auditAndErasureTakeASeriesOnlyFromPeopleWhoCanFindItsFiles(
    _ cluster: TestCluster
  ) async throws {
    let admin = cluster.admin
    let folder = cluster.directory.path("series")
    try Runtime.disk.createDirectories(folder)
    for (number, slice) in TestFiles.series(3).enumerated() {
      try Runtime.disk.write(slice, to: "\(folder)/\(number).dcm")
    }
    let ids = try await cluster.upload(folder).values.sorted()
    let series = try #require(await admin.lines("ls").first?["series_id"]?.text)
    let kept = try await admin.ids("upload", cluster.phantoms(1))
    try await admin.lines("rm", ids[0])
    let entries = try await admin.lines("audit", "--id", String(series.prefix(12)))
    let named = Set(entries.flatMap { $0["file_ids"]?.texts ?? [] })
    #expect(named.subtracting([series]) == Set(ids))

    let olga = try await cluster.person("olga", "officer,auditor")
    #expect(try await olga.status("audit", "--id", series) == 77)
    #expect(try await olga.status("rm", "--erase", "--patient", "ID-1") == 77)
    let erasure = try await admin.lines("rm", "--erase", "--wait", series).last
    #expect(erasure?["ids"]?.texts == [series] && erasure?["erased"]?.number == 3)
    #expect(try await admin.status("rm", "--erase", "--patient", "ID-1") == 66)
    #expect(try await olga.status("rm", "--erase", "--wait", ids[1]) == 1)
    #expect(try await admin.ids("ls") == kept)

    // An order must spare a file that another patient has now.
    let pictures = [cluster.directory.path("a.png"), cluster.directory.path("b.png")]
    for (number, path) in pictures.enumerated() {
      try Data(TestImages.png(number)).write(to: URL(fileURLWithPath: path))
    }
    try await admin.lines("upload", pictures[0], pictures[1], "--label", "patient=wrong")
    let misfiled = try await admin.ids("upload", pictures[0], "--label", "patient=wrong")
    let id = try #require(misfiled.first)
    try await admin.lines("rm", id)
    try await admin.lines("upload", pictures[0], "--label", "patient=right")
    let ofPatient = try await admin.lines("rm", "--erase", "--wait", "--patient", "wrong").last
    #expect(ofPatient?["erased"]?.number == 2, "one file, and the removed copy of the other")
    #expect(try await cluster.get(id, like: pictures[0]).isIdentical)
  }

  private func anEmergencyAccessRaisesAnAlarmInEveryJournal(_ cluster: TestCluster) async throws {
    let ids = try await cluster.admin.ids("ls", "--all")
    try #require(!ids.isEmpty)
    let officer = try await cluster.person("emil", "officer")
    #expect(try await officer.status("ls", "--all") == 77)
    try await officer.lines("emergency", "--reason", "stroke unit")
    #expect(try await officer.ids("ls", "--all") == ids)
    try await cluster.eventually {
      try await Set(
        cluster.admin.lines("audit", "--alarms", "--person", "emil").compactMap {
          $0["node"]?.text
        }
      ).count == 9
    }
    try await officer.lines("logout")
    #expect(try await officer.status("ls", "--all") == 77)
  }

  /// SFMEDIR_REWRAPPED_IMAGES sets the number of images.
  @Test func keysAreRotatedRewrappedAndRetiredUnderLoad() async throws {
    let count =
      ProcessInfo.processInfo.environment["SFMEDIR_REWRAPPED_IMAGES"].flatMap { Int($0) } ?? 10
    try await TestCluster.run(slaves: 3) { cluster in
      let admin = cluster.admin
      var ids = try await cluster.upload(cluster.phantoms(count))
      let (query, removed) = try #require(ids.first)
      let records = try await Thief(of: cluster.state("mo-1"), in: cluster).records()
      let needles = records.flatMap(\.rows).map(\.sealed)
      func found() throws -> Int {
        try Haystack(folder: cluster.directory.path("dev")).count(of: needles)
      }
      #expect(try found() == Set(needles).count && needles.count >= 3 * count)
      try await admin.lines("rm", removed)
      let isDone = Locked(false)
      async let added = load(cluster, query: query, until: isDone)
      defer { isDone.withLock { $0 = true } }
      for kind in ["image", "index", "threshold"] {
        let began = ContinuousClock.now
        try await admin.lines("keys", "rotate", kind)
        #expect(try await admin.run(["keys", "retire", kind, "1"]).status != 0)
        try await admin.lines("keys", "rewrap", "--wait")
        try await admin.lines("keys", "retire", kind, "1")
        print(
          "figure: \(kind) key of \(count) files rotated, rewrapped and retired in "
            + "\(ContinuousClock.now - began)"
        )
        if kind == "image" { #expect(try found() == 0) }
      }
      isDone.withLock { $0 = true }
      ids.merge(try await added) { $1 }
      try await cluster.down()
      try await cluster.up()
      try await admin.lines("rm", "--undo", removed)
      let identical = try await cluster.identical(ids)
      print(
        "figure: \(identical) of \(ids.count) originals are identical; \(try found()) "
          + "rows under version 1 are left"
      )
      #expect(identical == ids.count)
      #expect(try await admin.lines("query", query, "--by-code").first?["distance"]?.number == 0)
      #expect(try await admin.ids("query", query).first == removed)
      let alarms = try await admin.lines("audit", "--alarms").compactMap { $0["action"]?.text }
      #expect(Set(alarms).isSubset(of: ["root replaced"]))
    }
  }

  /// Uploads and searches, in the full check without a pause. No call may fail.
  private func load(_ cluster: TestCluster, query: String, until isDone: Locked<Bool>) async throws
    -> [String: String]
  {
    var ids: [String: String] = [:]
    for seed in UInt64(1000)... {
      if isDone.withLock({ $0 }) { break }
      ids.merge(try await cluster.upload(cluster.phantoms(1, seed: seed))) { $1 }
      #expect(
        try await cluster.admin.ids(
          "query", query, "-k", "3", "--out", cluster.directory.path("out-\(seed)")
        ).count == 3)
      if !SafetyCheck.isFull { try await Task.sleep(for: .seconds(2)) }
    }
    return ids
  }
}
