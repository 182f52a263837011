import Base
import Raft

/// The kinds and rates of faults in a run, derived from its seed. Some states need one kind of
/// fault without the others, so each seed has only some of them.
struct SimulationProfile {
  enum Kind: CaseIterable {
    /// Any combination of faults.
    case mixed
    /// Leaders are isolated or crash soon after their election and return with uncommitted entries,
    /// which conflict with those of other leaders (figure 8 of the Raft paper).
    case fragileLeaders
    /// Several candidates compete on a slow network, and voters crash right after their votes.
    case rivals
  }

  var kind = Kind.mixed
  var configuration: RaftConfiguration
  var replica = Replica.Configuration()

  /// The longest time between two faults, in milliseconds.
  var longestFaultInterval: UInt64 = 1500
  /// The longest time until a crashed process restarts, in milliseconds.
  var longestOutage: UInt64 = 2500
  /// The percentage of crashed processes that restart within 30 ms.
  var quickRestart: UInt64 = 30
  var longestCut: UInt64 = 5000

  /// The usual maximum delay of a message. `late` percent of the messages take up to `latest`
  /// milliseconds.
  var longestDelay: UInt64 = 2
  var late: UInt64 = 0
  var latest: UInt64 = 0
  var loss: UInt64 = 0
  var duplication: UInt64 = 0

  /// The percentages of new leaders that are isolated or crash, within `longestFaultDelay`
  /// milliseconds.
  var leaderCut: UInt64 = 0
  var leaderCrash: UInt64 = 5
  /// The percentage of voters that crash after a vote.
  var voterCrash: UInt64 = 5
  var longestFaultDelay: UInt64 = 40

  /// The average milliseconds between proposals without a client, which every node that believes to
  /// lead makes; 0 for none.
  var backgroundWriteInterval: UInt64 = 0
  /// The longest time between an answer and the client's next operation, in milliseconds.
  var longestThinkTime: UInt64 = 120
  /// The percentage of reads among the operations, and of stale reads among the reads.
  var reads: UInt64 = 40
  var staleReads: UInt64 = 10

  var faults: [SimulatedFault] = SimulatedFault.allCases
  /// The percentage of faults that hit the leader.
  var faultsAtLeader: UInt64 = 0

  init(seed: UInt64, _ random: inout SplitMix64) {
    configuration = RaftConfiguration(seed: seed, &random)
    func chance(_ percent: UInt64) -> Bool { UInt64.random(in: 0...99, using: &random) < percent }
    func one<Value>(of values: [Value]) -> Value { values.randomElement(using: &random)! }
    replica.maximumBatch = one(of: [1, 5, 1024])
    replica.commitTicks = one(of: [5, 100])
    replica.checkpointTicks = one(of: [100, 500, 3000])
    replica.snapshotRetryTicks = one(of: [50, 500])
    if chance(50) {
      longestFaultInterval = 400
      longestOutage = 300
    }
    if chance(30) { quickRestart = 90 }
    longestDelay = one(of: [2, 2, 20, 60])
    if chance(40) {
      late = one(of: [1, 5, 25])
      latest = one(of: [300, 1000, 5000])
    }
    if chance(25) { duplication = 15 }
    if chance(20) { loss = 5 }
    if chance(30) {
      leaderCut = 30
      longestCut = 1500
    }
    if chance(20) { leaderCrash = 30 }
    if chance(20) { voterCrash = 30 }
    longestFaultDelay = one(of: [5, 40, 300])
    if chance(30) { backgroundWriteInterval = one(of: [20, 100]) }
    if chance(30) {
      longestThinkTime = 20
      reads = 10
    }
    if chance(60) { faults = faults.filter { _ in chance(60) } }
    kind = one(of: Kind.allCases)
    switch kind {
    case .mixed: break
    case .fragileLeaders:
      longestFaultInterval = 1500
      longestOutage = 600
      longestCut = 1200
      leaderCut = 80
      leaderCrash = 20
      faultsAtLeader = 60
      longestFaultDelay = one(of: [40, 150, 400])
      longestDelay = one(of: [20, 60])
      backgroundWriteInterval = one(of: [10, 40])
      configuration.maximumAppendBytes = 1
      configuration.maximumInFlight = 1
    case .rivals:
      longestFaultInterval = 400
      longestOutage = 300
      quickRestart = 95
      leaderCut = 20
      leaderCrash = 60
      voterCrash = 60
      faultsAtLeader = 80
      longestCut = 400
      longestFaultDelay = one(of: [10, 40])
      longestDelay = one(of: [60, 100])
      faults = [.crash, .crash, .isolate, .cutBothWays, .transfer, .clockJump]
      configuration.electionSpreadTicks = 5
      // With leases, restarted nodes grant no votes for a while.
      configuration.readsUseLease = chance(20)
    }
    if faults.isEmpty { faults = [.transfer] }
  }
}

extension RaftConfiguration {
  /// Creates random settings with low limits, so that runs reach these limits.
  init(seed: UInt64, _ random: inout SplitMix64) {
    func one<Value>(of values: [Value]) -> Value { values.randomElement(using: &random)! }
    self.init()
    self.seed = seed
    readsUseLease = Bool.random(using: &random)
    // With a small random part, several nodes start elections at once.
    electionSpreadTicks = one(of: [5, 30, 100])
    compactionStep = one(of: [5, 20, 100])
    retainedLogBytes = one(of: [2_000, 20_000, 1 << 20])
    // The first value allows one entry in each message.
    maximumAppendBytes = one(of: [1, 200, 2_000, 1 << 20])
    maximumInFlight = one(of: [1, 4, 64])
    maximumWitnessLogBytes = one(of: [6_000, 1 << 20])
    sparesWitness = one(of: [true, true, false])
    maximumWitnessLagBytes = one(of: [200, 1 << 20])
  }
}
