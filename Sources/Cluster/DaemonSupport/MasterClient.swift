import Base
import Logging
import RPC

extension ServiceClient {
  /// Makes an RPC client that sends its calls to the leading master of the cluster named `cluster`.
  ///
  /// `masters` must have at least one master. It need not include the leader, because the other
  /// masters redirect the client to it.
  public static func masters(
    _ masters: [Endpoint], tls: TLSContext, cluster: String, group: EventLoopGroup,
    logger: Logger, limits: ConnectionLimits = ConnectionLimits(),
    interceptors: [any ClientInterceptor] = []
  ) -> ServiceClient {
    var configuration = mastersConfiguration(limits)
    configuration.retries.maximumAttempts = 3
    // The leader may be a new master that replaced a lost one, so its address need not be
    // configured. TLS still checks that its certificate names a master of this cluster.
    configuration.findLeader = { leader in
      guard Identity.isNodeName(leader.node), let address = Address(leader.address) else {
        return nil
      }
      return Endpoint(address, node: leader.node)
    }
    return ServiceClient(
      masters, tls: tls, expecting: PeerExpectation(cluster: cluster, role: .master),
      group: group, logger: logger, configuration: configuration,
      interceptors: interceptors)
  }

  /// Makes an RPC client that calls any master that answers, whether it leads or not. Use it for
  /// reads that may return outdated data. `masters` must have at least one master of the cluster
  /// named `cluster`.
  public static func anyMaster(
    _ masters: [Endpoint], tls: TLSContext, cluster: String, group: EventLoopGroup,
    logger: Logger, limits: ConnectionLimits = ConnectionLimits()
  ) -> ServiceClient {
    var configuration = mastersConfiguration(limits)
    configuration.followsLeader = false
    configuration.retries.waitsForLostLeader = false
    configuration.retries.maximumAttempts = 3
    return ServiceClient(
      masters, tls: tls, expecting: PeerExpectation(cluster: cluster, role: .master),
      group: group, logger: logger, configuration: configuration)
  }

  /// Returns the settings of an RPC client that sends its calls to the leading master.
  ///
  /// An election takes a few hundred milliseconds, so a call that waits for a leader retries often.
  /// Calls that a master has begun are not retried, unlike those of
  /// ``masters(_:tls:cluster:group:logger:limits:interceptors:)``.
  public static func mastersConfiguration(_ limits: ConnectionLimits) -> Configuration {
    var configuration = Configuration()
    configuration.followsLeader = true
    configuration.retries.maximumAttempts = 1
    configuration.retries.backoff = Backoff(
      first: .milliseconds(15), longest: .milliseconds(100), factor: 1.3)
    configuration.retries.maximumLeaderWaits = 60
    configuration.retries.waitsForLostLeader = true
    configuration.health.ejection = Backoff(first: .milliseconds(50), longest: .milliseconds(500))
    configuration.health.probeTimeout = .seconds(1)
    configuration.limits = limits
    configuration.limits.maximumReconnectMilliseconds = 300
    // Detect a partitioned or stopped master soon, because another one may lead already.
    configuration.limits.keepaliveMilliseconds = min(limits.keepaliveMilliseconds, 1000)
    configuration.limits.keepaliveTimeoutMilliseconds = min(
      limits.keepaliveTimeoutMilliseconds, 1000)
    configuration.limits.handshakeMilliseconds = min(limits.handshakeMilliseconds, 3000)
    return configuration
  }
}
