import Base
import Keys
import MasterState
import Messages
import RPC
import Raft

/// The settings of a master.
public struct MasterConfiguration: Sendable {
  /// The slaves that the master's configuration file lists. The leader adds them to those in the
  /// replicated log.
  public var slaves: [SlaveAddress]
  /// The rules for how many shadows an object gets, and on which slaves they are stored.
  public var placement = PlacementPolicy()
  /// How long a master waits for a shadow before it requests one more from another slave.
  public var hedgeAfter = Duration.milliseconds(100)
  /// The limit for the bytes of encrypted objects that all uploads together hold in memory. Further
  /// uploads wait.
  public var maximumUploadBytesInMemory = 1 << 30
  /// The limit for the bytes of encrypted objects that all fetches together hold in memory. Further
  /// fetches wait.
  public var maximumFetchBytesInMemory = 1 << 30
  /// The number of days for which a removed file or a former version of a row can be restored. If
  /// it is 0, a removed file is erased at once.
  public var undoDays = 14
  public var repair = RepairConfiguration()
  /// The voters that the configuration file lists. Once a log exists, the log says who votes. If
  /// the list is empty, a new master starts alone.
  public var voters: [Voter] = []
  public var consensus = RaftConfiguration()
  /// The number of changes of objects that are kept for readers (see ``StateMachine/keptChanges``).
  var keptChanges = StateMachine.defaultKeptChanges
  /// The highest cluster level that this master supports.
  /// Tests change it to run as another version.
  package var highestLevel = ClusterLevel.highest

  public init(slaves: [SlaveAddress]) { self.slaves = slaves }

  func consensus(tagging keys: KeySource) -> RaftConfiguration {
    var tagging = consensus
    tagging.mac = { EntryValidator.mac($0, at: $1, keys.ring) }
    return tagging
  }
}

/// The settings of repair, which keeps every object at its full number of shadows.
public struct RepairConfiguration: Sendable {
  /// Whether the leader repairs shadows, drains slaves and balances their load.
  public var isOn = true
  /// How long a slave may be unreachable before its shadows are rebuilt on other slaves.
  public var repairAfter = Duration.seconds(600)
  /// The limit for the bytes of shadows that repair, draining and balancing write per second; 0 for
  /// no limit.
  public var bytesPerSecond = 64 << 20
  /// The number of objects that are repaired concurrently.
  public var parallel = 2
  /// The fraction of the time (0.01 to 1) in which repair may work while the master also serves
  /// owners and users.
  public var shareWhenBusy = 0.25
  /// The pause before a retry of repairs that failed or found no slave.
  public var retryAfter = Duration.seconds(10)
  /// The interval between two reconciliations of a slave: comparisons of its shadows with the
  /// placements.
  public var reconciliationInterval = Duration.seconds(24 * 3600)

  public init() {}
}
