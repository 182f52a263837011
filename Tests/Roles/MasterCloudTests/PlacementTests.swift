import Base
import Messages
import RPC
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// The placement rules, tested on values without a cluster.
@Suite(.calls) struct PlacementTests {
  private static func policy(
    surviving level: FailureDomain = .host, sharing: Sharing? = nil
  ) -> PlacementPolicy {
    var policy = PlacementPolicy()
    policy.surviveLossOf = level
    policy.fixedSharing = sharing
    policy.spareSlaves = 0
    return policy
  }

  private static func slave(
    _ node: String, free: UInt64 = 1 << 30, stored: UInt64 = 0, zone: String? = nil
  ) -> SlaveSnapshot {
    SlaveSnapshot(
      node: node, location: SlaveLocation(host: node, zone: zone), freeBytes: free,
      storedBytes: stored)
  }

  /// Slaves "s-ZONE-NUMBER", two on each host and four in each rack.
  private static func slaves(zones: [Int]) -> [SlaveSnapshot] {
    zones.enumerated().flatMap { zone, count in
      (0..<count).map { number in
        SlaveSnapshot(
          node: "s-\(zone)-\(number)",
          location: SlaveLocation(
            host: "h-\(zone)-\(number / 2)", rack: "r-\(number / 4)", zone: "z-\(zone)"),
          freeBytes: 1 << 30)
      }
    }
  }

  private static func changed(
    _ slave: SlaveSnapshot, _ change: (inout SlaveSnapshot) -> Void
  ) -> SlaveSnapshot {
    var slave = slave
    change(&slave)
    return slave
  }

  // MARK: Which slaves accept shadows

  @Test func onlyHealthyActiveSlavesWithFreeSpaceAcceptShadows() {
    let policy = Self.policy()
    let good = Self.slave("scs-1")
    #expect(policy.accepts(good, for: .upload) && policy.accepts(good, for: .repair))
    let changes: [(inout SlaveSnapshot) -> Void] = [
      { $0.isReachable = false }, { $0.isReadOnly = true }, { $0.isResting = true },
      { $0.decision.condition = .draining }, { $0.decision.condition = .lost },
      { $0.freeBytes = 0 },
      {
        $0.lostShadows = 100
        $0.shadows = 1000
      },
    ]
    for (number, change) in changes.enumerated() {
      let slave = Self.changed(good, change)
      #expect(!policy.accepts(slave, for: .upload), "change \(number)")
      #expect(!policy.accepts(slave, for: .repair), "change \(number)")
      #expect(!policy.accepts(slave, for: .balance(target: "scs-1")), "change \(number)")
    }
    // Few losses, or few for the size of the slave, may be chance.
    for (lost, shadows) in [(99, 100), (100, 1010)] as [(UInt64, UInt64)] {
      let slave = Self.changed(good) {
        $0.lostShadows = lost
        $0.shadows = shadows
      }
      #expect(policy.accepts(slave, for: .upload))
    }
  }

  @Test func repairMayUseHalfOfTheReserve() {
    let policy = Self.policy()
    for (free, forUpload, forRepair) in [(50, false, false), (51, false, true), (101, true, true)]
      as [(UInt64, Bool, Bool)]
    {
      let slave = Self.changed(Self.slave("scs-1", free: free)) { $0.reserveBytes = 100 }
      #expect(policy.accepts(slave, for: .upload) == forUpload, "\(free) bytes free")
      #expect(policy.accepts(slave, for: .repair) == forRepair, "\(free) bytes free")
      #expect(
        policy.accepts(slave, for: .balance(target: "scs-1")) == forUpload, "\(free) bytes free")
    }
  }

  // MARK: Spreading over failure domains

  /// No domain gets more shadows than necessary, whatever the sizes of the domains are.
  @Test(arguments: FailureDomain.allCases)
  func shadowsSpreadAsEvenlyAsPossible(_ level: FailureDomain) {
    let entropy = SeededEntropy.announced()
    for _ in 0..<300 {
      let zones = (0..<Int(1 + entropy.uniform(below: 4))).map { _ in
        Int(1 + entropy.uniform(below: 9))
      }
      let slaves = Self.slaves(zones: zones)
      let count = Int(1 + entropy.uniform(below: UInt64(slaves.count)))
      let places = Self.policy(surviving: level).places(
        for: (1...count).map(UInt32.init), on: slaves, purpose: .upload, entropy: entropy)
      #expect(places.count == count)
      let chosen = slaves.filter { places.values.contains($0.node) }
      #expect(chosen.count == count)
      #expect(
        level.mostTogether(chosen.map(\.location))
          == level.largestShare(of: count, among: slaves.map(\.location)))
    }
  }

  /// Compares the formula with a search over all ways to distribute the shadows.
  @Test func theLargestShareIsTheSmallestPossibleMaximum() {
    func smallest(_ count: Int, _ sizes: [Int]) -> Int {
      guard let size = sizes.first else { return count == 0 ? 0 : .max }
      return (0...min(size, count)).map {
        max($0, smallest(count - $0, Array(sizes.dropFirst())))
      }.min() ?? .max
    }
    for sizes in [[1], [3], [1, 1, 1], [5, 1], [4, 2, 2], [2, 2, 5]] {
      let locations = Self.slaves(zones: sizes).map(\.location)
      for count in 0...sizes.reduce(0, +) {
        #expect(
          FailureDomain.zone.largestShare(of: count, among: locations) == smallest(count, sizes))
      }
    }
  }

  @Test func domainsWithTheSameNameInDifferentPlacesAreDifferent() {
    let one = SlaveLocation(host: "h", rack: "r", zone: "a")
    let other = SlaveLocation(host: "h2", rack: "r", zone: "b")
    #expect(FailureDomain.rack.mostTogether([one, other]) == 1)
    #expect(FailureDomain.zone.mostTogether([one, other, one]) == 2)
    let plain = SlaveLocation(host: "h")
    #expect(plain.rack == "h" && plain.zone == "h")
  }

  @Test func aRepairedShadowGoesToTheDomainWithTheFewestShadows() {
    let slaves = Self.slaves(zones: [2, 2, 2])
    let taken = ["s-0-0", "s-0-1", "s-2-1", "gone"].enumerated().map {
      TakenPlace(shadow: UInt32($0 + 1), slave: $1)
    }
    for _ in 0..<20 {
      let places = Self.policy(surviving: .zone).places(
        for: [4], taken: taken, on: slaves, purpose: .repair, entropy: SystemEntropy())
      #expect(places[4]?.hasPrefix("s-1-") == true)
    }
  }

  @Test func freeSpaceWeightsTheChoice() {
    let slaves = [Self.slave("scs-1", free: 30 << 30), Self.slave("scs-2", free: 10 << 30)]
    let policy = Self.policy()
    let entropy = SeededEntropy(seed: 3)
    let first = (0..<4000).count { _ in
      policy.places(for: [1], on: slaves, purpose: .upload, entropy: entropy)[1] == "scs-1"
    }
    // 3000 expected, standard deviation 27.
    #expect((2850...3150).contains(first))
    // Less than a mebibyte must not become a weight of 0.
    let full = ["scs-1", "scs-2"].map { Self.slave($0, free: 1) }
    #expect(policy.places(for: [1, 2], on: full, purpose: .upload, entropy: entropy).count == 2)
  }

  // MARK: Slaves that already have a shadow

  @Test func noSlaveGetsTwoShadowsOfAnObject() {
    let slaves = (1...4).map { Self.slave("scs-\($0)") }
    let taken = [
      TakenPlace(shadow: 1, slave: "scs-1"), TakenPlace(shadow: 2, slave: "scs-2"),
      TakenPlace(shadow: 3, slave: "lost"),
      TakenPlace(shadow: 1, slave: "scs-3", isGarbage: true),
    ]
    func places(_ shadows: [UInt32]) -> [UInt32: String] {
      Self.policy().places(
        for: shadows, taken: taken, on: slaves, purpose: .repair, entropy: SystemEntropy())
    }
    // scs-3 may still have shadow 1, so only scs-4 can take shadow 3.
    #expect(places([3]) == [3: "scs-4"])
    // The first shadow gets the only free slave. The second one stays on its own.
    #expect(places([3, 2]) == [3: "scs-4", 2: "scs-2"])
    // scs-3 may take shadow 1 again, because its garbage is the same shadow.
    #expect(Set((0..<60).compactMap { _ in places([1])[1] }) == ["scs-3", "scs-4"])
  }

  @Test func aShadowReturnsToItsOwnSlaveOnlyIfNoOtherIsFree() {
    let taken = [TakenPlace(shadow: 1, slave: "scs-1"), TakenPlace(shadow: 2, slave: "scs-2")]
    for (count, expected) in [(2, "scs-1"), (3, "scs-3")] {
      let places = Self.policy().places(
        for: [1], taken: taken, on: (1...count).map { Self.slave("scs-\($0)") }, purpose: .repair,
        entropy: SystemEntropy())
      #expect(places == [1: expected])
    }
  }

  @Test func theOperatorsReplacementIsPreferred() {
    var slaves = (1...9).map { Self.slave("scs-\($0)") }
    slaves[0].decision = SlaveDecision(condition: .lost, replacement: "scs-7")
    func place(besides other: String) -> String? {
      let taken = [TakenPlace(shadow: 1, slave: "scs-1"), TakenPlace(shadow: 2, slave: other)]
      return Self.policy().places(
        for: [1], taken: taken, on: slaves, purpose: .repair, entropy: SystemEntropy())[1]
    }
    for _ in 0..<20 { #expect(place(besides: "scs-2") == "scs-7") }
    // The replacement already has a shadow of this object.
    #expect(place(besides: "scs-7") != "scs-7")
  }

  // MARK: New objects

  @Test func everyNewObjectSurvivesTheLossOfADomain() throws {
    let entropy = SeededEntropy.announced()
    let slaves = Self.slaves(zones: [3, 3, 2])
    for level in FailureDomain.allCases {
      for _ in 0..<100 {
        let (sharing, nodes) = try Self.policy(surviving: level).placesForNewObject(
          on: slaves, entropy: entropy)
        #expect(Set(nodes).count == sharing.shadowCount)
        let locations = slaves.filter { nodes.contains($0.node) }.map(\.location)
        #expect(sharing.shadowCount - level.mostTogether(locations) >= sharing.threshold)
      }
    }
  }

  @Test func impossiblePlacementsAreRefusedWithTheReason() {
    func refusal(_ policy: PlacementPolicy, _ slaves: [SlaveSnapshot]) -> Reason? {
      do throws(RPCError) {
        _ = try policy.placesForNewObject(on: slaves, entropy: SystemEntropy())
        return nil
      } catch {
        return error.reason
      }
    }
    let fixed = Sharing(threshold: 2, shadowCount: 4)
    let slaves = Self.slaves(zones: [4, 1])
    #expect(refusal(Self.policy(), Array(slaves.prefix(2))) == .notEnoughSlaves)
    #expect(refusal(Self.policy(sharing: fixed), Array(slaves.prefix(3))) == .notEnoughSlaves)
    #expect(refusal(Self.policy(sharing: fixed), slaves) == nil)
    #expect(refusal(Self.policy(surviving: .zone, sharing: fixed), slaves) == .notEnoughDomains)
    #expect(refusal(Self.policy(surviving: .zone), slaves) == .notEnoughDomains)
  }

  @Test func slavesThatFailedRecentlyAreUsedOnlyIfTheOthersAreTooFew() throws {
    let policy = Self.policy(sharing: Sharing(threshold: 2, shadowCount: 3))
    var slaves = (1...4).map { Self.slave("scs-\($0)") }
    slaves[0].isResting = true
    for _ in 0..<20 {
      let nodes = try policy.placesForNewObject(on: slaves, entropy: SystemEntropy()).slaves
      #expect(Set(nodes) == ["scs-2", "scs-3", "scs-4"])
    }
    #expect(policy.canPlaceNewObject(on: slaves, entropy: SystemEntropy()))
    slaves.removeLast()
    #expect(!policy.canPlaceNewObject(on: slaves, entropy: SystemEntropy()))
    let nodes = try policy.placesForNewObject(on: slaves, entropy: SystemEntropy()).slaves
    #expect(Set(nodes) == ["scs-1", "scs-2", "scs-3"])
  }

  @Test func anUploadMayCommitWithoutSomeShadowsIfTheObjectIsStillSafe() {
    let sharing = Sharing(threshold: 2, shadowCount: 5)
    let zones = ["a", "a", "b", "b", "c"].map { (zone: String) in
      SlaveLocation(host: "h-\(zone)", zone: zone)
    }
    let policy = Self.policy(surviving: .zone)
    #expect(policy.isEnough(zones, of: sharing))
    #expect(policy.isEnough(Array(zones[1...]), of: sharing))
    // After the loss of zone a only one shadow would be left.
    #expect(!policy.isEnough(Array(zones[..<3]), of: sharing))
    #expect(!policy.isEnough([zones[0], zones[4]], of: sharing))
    // All shadows are stored: nothing better is possible.
    #expect(policy.isEnough(Array(zones[..<3]), of: Sharing(threshold: 2, shadowCount: 3)))
  }

  @Test func theSameInputGivesTheSamePlaces() throws {
    let slaves = Self.slaves(zones: [3, 4, 5])
    let one = try Self.policy().placesForNewObject(on: slaves, entropy: SeededEntropy(seed: 9))
    let other = try Self.policy().placesForNewObject(
      on: slaves.reversed(), entropy: SeededEntropy(seed: 9))
    #expect(one.sharing == other.sharing && one.slaves == other.slaves)
  }

  // MARK: Balance

  private static func slaves(usage: [(stored: UInt64, free: UInt64)]) -> [SlaveSnapshot] {
    usage.enumerated().map { slave("s-\($0)", free: $1.free, stored: $1.stored) }
  }

  @Test func balanceMovesFromTheFullestToTheEmptiestUntilAllAreAlike() {
    var policy = Self.policy()
    policy.balanceThreshold = 0.05
    var parts: [(stored: UInt64, free: UInt64)] = [(600, 400), (500, 500), (550, 450), (0, 1000)]
    var steps = 0
    while let step = policy.balanceStep(on: Self.slaves(usage: parts)) {
      steps += 1
      let from = Int(step.source.dropFirst(2))!
      let to = Int(step.target.dropFirst(2))!
      let before = Double(parts[from].stored)
      #expect(step.bytes > 0 && step.bytes <= parts[from].stored)
      parts[from] = (parts[from].stored - step.bytes, parts[from].free + step.bytes)
      parts[to] = (parts[to].stored + step.bytes, parts[to].free - step.bytes)
      // The source must not become emptier than the target.
      #expect(parts[from].stored + 1 >= parts[to].stored && Double(parts[from].stored) < before)
      guard steps < 100 else { break }
    }
    #expect(steps > 0 && steps < 100)
    for part in parts { #expect(abs(Double(part.stored) / 1000 - 0.4125) <= 0.051) }
    #expect(policy.balanceStep(on: Self.slaves(usage: [(5, 5)])) == nil)
    #expect(policy.balanceStep(on: Self.slaves(usage: [(0, 0), (0, 0)])) == nil)
    policy.balanceThreshold = 0
    #expect(policy.balanceStep(on: Self.slaves(usage: [(9, 1), (0, 10)])) == nil)
  }

  @Test func balanceNeverMovesAShadowToAWorsePlace() {
    let slaves = ["a": "z-1", "b": "z-1", "c": "z-2", "d": "z-2"].map {
      Self.slave($0, zone: $1)
    }
    let taken = [TakenPlace(shadow: 1, slave: "a"), TakenPlace(shadow: 2, slave: "c")]
    func target(_ node: String) -> String? {
      Self.policy(surviving: .zone).places(
        for: [1], taken: taken, on: slaves, purpose: .balance(target: node),
        entropy: SystemEntropy())[1]
    }
    #expect(target("c") == nil, "c already has a shadow of the object")
    #expect(target("d") == nil, "both shadows would be in one zone")
    #expect(target("b") == "b")
  }
}
