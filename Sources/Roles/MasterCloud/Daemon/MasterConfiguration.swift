import Base
import Keys
import MasterState
import Messages
import RPC
import Raft

/// What an operator sets for a master.
public struct MasterConfiguration: Sendable {
  /// The slaves in the file. The leader adds them to those in the log.
  public var slaves: [SlaveAddress]
  /// How many shadows an object gets, and on which slaves.
  public var placement = PlacementPolicy()
  /// How long a reader waits for a shadow before it requests one more from another slave.
  public var hedgeAfter = Duration.milliseconds(100)
  /// Bounds the encrypted objects that uploads hold in memory; further uploads wait.
  public var maximumUploadBytesInMemory = 1 << 30
  /// The same bound for objects that users fetch.
  public var maximumFetchBytesInMemory = 1 << 30
  /// A removed file can be restored for this long. With 0 it is erased at once.
  public var undoDays = 14
  public var repair = RepairConfiguration()
  /// The voters in the file; the log says who votes. If it is empty, a new master starts alone.
  public var voters: [Voter] = []
  public var consensus = RaftConfiguration()
  /// See ``StateMachine/keptChanges``.
  var keptChanges = StateMachine.defaultKeptChanges
  /// Tests raise it to run as a later version.
  var highestLevel = ClusterLevel.highest

  public init(slaves: [SlaveAddress]) { self.slaves = slaves }

  func consensus(tagging keys: KeySource) -> RaftConfiguration {
    var tagging = consensus
    tagging.mac = { EntryScreen.mac($0, at: $1, keys.ring) }
    return tagging
  }
}

/// How a master keeps every object at its full number of shadows.
public struct RepairConfiguration: Sendable {
  /// False turns repair, draining and balance off.
  public var isOn = true
  /// Shadows of a slave that is silent for longer are rebuilt on other slaves.
  public var repairAfter = Duration.seconds(600)
  /// Bytes of shadows written per second by repair, draining and balance; 0 for no limit.
  public var bytesPerSecond = 64 << 20
  /// Objects repaired concurrently.
  public var parallel = 2
  /// The share of time (0.01 to 1) in which repair works while owners and users are served.
  public var shareWhenBusy = 0.25
  /// The pause before a retry of repairs that failed or found no slave.
  public var retryAfter = Duration.seconds(10)
  /// The interval between two audits of a slave: comparisons of its shadows with the placements.
  public var auditInterval = Duration.seconds(24 * 3600)

  public init() {}
}
