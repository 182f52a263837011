import Base
import Foundation
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import Similarity
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import Enrollment
@testable import KeyControl
@testable import Keys

/// The attacks of docs/design/security.md against real daemons. `make check WHAT=safety` shows
/// their figures.
@Suite(.calls, .serialized) struct AttackTests {
  @Test func noMemberOfOneSiteGetsTheFilesOfAnother() async throws {
    try await TestCluster.withSecondSite { cluster, north in
      try await aClinicianGetsNoTokenNoKeyAndNoForeignImage(cluster, north)
      try await aSitesKeysOpenAndNameNoFileOfAnother(cluster, north)
    }
  }

  private func aClinicianGetsNoTokenNoKeyAndNoForeignImage(
    _ cluster: TestCluster, _ north: Person
  ) async throws {
    let foreign = try await north.ids("upload", cluster.phantoms(1))[0]
    let clinician = try await cluster.person("carl", "reader,uploader")
    let thief = try Thief(of: clinician.stateDirectory, in: cluster)
    let id = try #require([UInt8](hex: foreign))
    let removal = RemoveRequest(targets: [SubjectTarget(name: .id(id))])
    let attempts = await [
      thief.tries(
        TrustMethods.createToken, .init(roles: "mcs", name: "mcs-9", lifetimeSeconds: 600),
        at: "kce-1"),
      thief.tries(KeyControlMethods.fetchKeys, .init(), at: "kce-1"),
      thief.tries(TrustMethods.orderErasure, .init(subjectIDs: [id]), at: "kce-1"),
      thief.tries(SlaveCloudMethods.deleteShadows, .init(), at: "scs-1"),
      thief.tries(MasterCloudMethods.commit, .init(), at: "mcs-1"),
      thief.tries(ImageOwnerMethods.remove, removal, at: "mo-2"),
      thief.tries(ImageUserMethods.userStatus, .init(), at: "mu-2"),
    ]
    #expect(attempts.allSatisfy { $0 == .permissionDenied }, "\(attempts)")
    let atHome = try await thief.call(ImageOwnerMethods.remove, removal, at: "mo-1")
    #expect(atHome.outcomes.map(\.failure?.reasonName) == [Reason.notStored.rawValue])
    #expect(
      try await clinician.status("get", foreign, "-o", cluster.directory.path("loot")) == 66)
    // Even a master's valid key deletes nothing unless the log has its name.
    let token = cluster.directory.path("mcs-9.join")
    try await cluster.admin.lines("member", "add", "mcs-9", "--role", "mcs", "--out", token)
    let master = try await Thief(joiningWith: token, in: cluster)
    #expect(
      await master.tries(SlaveCloudMethods.deleteShadows, .init(), at: "scs-1")
        == .permissionDenied)
    #expect(try await north.ids("ls") == [foreign])
  }

  private func aSitesKeysOpenAndNameNoFileOfAnother(
    _ cluster: TestCluster, _ north: Person
  ) async throws {
    // The first of these is the file that north has already.
    let folder = try await cluster.phantoms(10)
    for person in [cluster.admin, north] { try await person.lines("upload", folder) }
    let digests = try cluster.files(in: folder).map { sha256(try contents(of: $0)) }
    let victim = try Thief(of: cluster.state("mo-2"), in: cluster)
    // A curious master could hand these to the thief.
    let records = try await victim.records()
    /// Tries every key of the thief in the place of the victim's.
    func loot(_ thief: Thief) async throws -> (opened: Int, named: Int) {
      var opened = 0
      var named = 0
      for key in try await thief.keys().held.values {
        let ring = KeyRing(keys: [
          KeyID(.identity(of: "north"), 1): key, KeyID(.image(.init(site: "north")), 1): key,
        ])
        let ids = try digests.map(SiteNaming(site: "north", keys: ring).fileID).map(\.bytes)
        named += records.flatMap(\.files).count { ids.contains($0.fileID) }
        opened += records.compactMap { try? CaseView($0, keys: ring).visibleFiles }.reduce(0, +)
      }
      return (opened, named)
    }
    #expect(try await loot(victim) == (10, 10))
    for node in ["mo-1", "mu-1"] {
      let thief = try Thief(of: cluster.state(node), in: cluster)
      let (opened, named) = try await loot(thief)
      print(
        "figure: with the keys of \(node), \(opened) of north's 10 files open and "
          + "\(named) ids are computed"
      )
      #expect((opened, named) == (0, 0))
      #expect(try await thief.records().map(\.site) == Array(repeating: "main", count: 10))
    }
  }

  @Test func aStolenNodeKeyIsRefusedEverywhereAndTheNewKeyWorks() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let before = try await cluster.upload(cluster.phantoms(2))
      let stolen = try await renewedKey(of: "mo-1", in: cluster)
      let swap = RenewRequest(
        certificateRequest: CertificateRequest.der(for: stolen.identity, key: SigningKey()))
      #expect(await stolen.tries(KeyControlMethods.renew, swap, at: "kce-1") == .permissionDenied)
      try await spoilAllObjects(as: stolen)
      let daemons = [
        "kce-1", "mcs-1", "mcs-2", "witness-1", "scs-1", "scs-2", "scs-3", "mo-1", "mu-1",
      ]
      func serving() async -> [String] {
        var names: [String] = []
        for node in daemons where await stolen.tries(HealthMethods.check, .init(), at: node) == .ok
        { names.append(node) }
        return names
      }
      #expect(await serving() == daemons)
      let began = ContinuousClock.now
      try await cluster.admin.lines("member", "revoke", "mo-1")
      try await cluster.eventually { await serving().isEmpty }
      let elapsed = ContinuousClock.now - began
      print("figure: all \(daemons.count) daemons refuse the renewed stolen key after \(elapsed)")
      #expect(elapsed < .seconds(60))
      await #expect(throws: EnrollmentError.self) { try await stolen.enrollment.renew() }

      try await cluster.kill("mo-1")
      try FileManager.default.removeItem(atPath: cluster.state("mo-1") + "/identity")
      try await cluster.admin.lines(
        "member", "add", "mo-1", "--role", "mo", "--out",
        cluster.directory.path("dev/join/mo-1.join"))
      try await cluster.restart("mo-1")
      try await cluster.passThirteenDays()
      #expect(try await cluster.admin.status("ls") == 1)
      try await cluster.admin.lines("undo", "--since", "1h", "--yes")
      let after = try await cluster.upload(cluster.phantoms(2, seed: 2))
      #expect(try await cluster.admin.ids("ls").count == 4)
      #expect(try await cluster.identical(before.merging(after) { $1 }) == 4)
      #expect(await serving() == [])
    }
  }

  /// Overwrites each object's key twice, so that the second change could displace the good version.
  private func spoilAllObjects(as thief: Thief) async throws {
    let key = KeyID(.image(CollectionName(site: "main")), 1)
    let fingerprint = try #require(await thief.keys().fingerprint(key.name, version: 1))
    for var row in try await thief.records().flatMap(\.rows) where row.kind == .object {
      for _ in 0..<2 {
        row.version += 1
        row.command = CommandID(marking: SystemEntropy().bytes(16)).bytes
        row.sealed = row.sealed.prefix(5) + SystemEntropy().bytes(row.sealed.count - 5)
        let commit = RowCommit(
          commitID: SystemEntropy().bytes(16), rows: [row],
          keys: [KnownKey(key, fingerprint: fingerprint)])
        _ = try await thief.atLeader {
          try await thief.call(MasterCloudMethods.commit, commit, at: $0)
        }
      }
    }
  }

  /// Steals a key and gets another certificate for it. The register is made to find that due.
  private func renewedKey(of node: String, in cluster: TestCluster) async throws -> Thief {
    let thief = try Thief(of: cluster.state(node), in: cluster)
    let first = try thief.enrollment.load().credentials.certificatePEM
    #expect(try await thief.enrollment.renew().credentials.certificatePEM == first)
    try await cluster.kill("kce-1")
    try await KeyControlConfiguration(path: cluster.directory.path("dev/config/kce-1.toml"))
      .openStore().change {
        $0.state.members[try $0.place(ofMember: node)].certificate = []
      }
    try await cluster.restart("kce-1")
    #expect(try await thief.enrollment.renew().credentials.certificatePEM != first)
    return try Thief(of: thief.enrollment.store.directory.parentFolder, in: cluster)
  }

  @Test func aFloodOfCallsDisplacesNoAuditEntry() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      let (path, id) = try #require(await cluster.upload(cluster.phantoms(1)).first)
      let thief = try Thief(of: await cluster.person("ulf", "uploader").stateDirectory, in: cluster)
      let owner = try thief.channel(to: "mo-1")
      let calls = SafetyCheck.isFull ? 4000 : 500
      let began = ContinuousClock.now
      async let fetched = cluster.get(id, like: path)
      try await withThrowingTaskGroup(of: Void.self) { group in
        for _ in 0..<100 {
          group.addTask {
            for _ in 0..<calls / 100 {
              let id = FileID(marking: SystemEntropy().bytes(16)).bytes
              _ = try await owner.unary(
                ImageOwnerMethods.remove, .init(targets: [SubjectTarget(name: .id(id))]),
                Thief.options)
            }
          }
        }
        try await group.waitForAll()
      }
      let elapsed = ContinuousClock.now - began
      #expect(try await fetched.isIdentical)
      let entries = try await cluster.admin.lines("audit", "--person", "ulf").filter {
        ["removed", "looked up"].contains($0["action"]?.text)
      }
      let atOwner = entries.count { $0["node"]?.text?.hasSuffix("/mo-1") == true }
      let all = entries.count
      print(
        "figure: \(calls) deletions in \(elapsed) left \(atOwner) entries at the owner and "
          + "\(all - atOwner) at the masters"
      )
      #expect(atOwner == calls && all >= 2 * calls)
      #expect(
        try await cluster.admin.lines("audit", "--id", id).count {
          $0["action"]?.text == "opened"
        } >= 2)
    }
  }
}
