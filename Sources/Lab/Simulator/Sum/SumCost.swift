import Base
import Federation
import Glibc

/// The processor time and the traffic that it takes to combine the participants' results of one
/// round of federated training, with real cryptography.
///
/// The times include the serialization of each state that must be saved, but no disk and no
/// network.
public struct SumCost: Sendable {
  /// The processor time and the traffic that one participant needs while the results of a round of
  /// federated training are combined.
  public struct Participant: Sendable {
    public var seconds = 0.0
    public var sentBytes = 0
    /// The bytes of all requests that a participant receives from the coordinator while a round's
    /// training results are combined. The download of the model is not counted.
    public var receivedBytes = 0
  }

  public private(set) var coordinatorSeconds = 0.0
  public private(set) var participants: [Participant]

  /// Combines made-up training results of `count` participants once, in this thread, and measures
  /// the cost. Throws if they cannot be combined.
  ///
  /// - Parameters:
  ///   - parameters: the number of the network's parameters, which is the length of each result.
  ///   - isMedian: true to take the median of the results; false to add them up by the secure sum,
  ///     which hides each single result from the coordinator.
  public init(participants count: Int, parameters: Int, isMedian: Bool) throws {
    participants = Array(repeating: Participant(), count: count)
    let sites = try SumSites(
      count: count, aggregation: isMedian ? .median : .secure, entropy: SystemEntropy(),
      cryptography: StandardCryptography())
    var round = try sites.round(sites.order(parameters: parameters))
    var states = Array(repeating: SumParticipant(), count: count)
    func step(_ site: Int, _ event: SumParticipant.Event, _ cost: inout Participant) throws
      -> [UInt8]?
    {
      try Self.measure(&cost.seconds) {
        let actions = try states[site].step(event, sites.contexts[site])
        if actions.contains(.save) {
          var bytes = states[site].bytes
          zero(&bytes)
        }
        return actions.message
      }
    }
    var random = SplitMix64(seed: 1)
    for site in 0..<count {
      let update = (0..<parameters).map { _ in Float(random.uniform(-0.01...0.01)) }
      let statistics = SumSites.statistics(of: site).words
      _ = try step(site, .order(round.order), &participants[site])
      _ = try step(site, .trained(update: update, statistics: statistics), &participants[site])
    }
    let names = sites.contexts.map(\.name)
    while let name = round.awaited.first, let site = names.firstIndex(of: name) {
      let request = Self.measure(&coordinatorSeconds) { round.request(for: name) ?? [] }
      let answer = try step(site, .request(request), &participants[site]) ?? []
      participants[site].receivedBytes += request.count
      participants[site].sentBytes += answer.count
      try Self.measure(&coordinatorSeconds) {
        if try round.step(.message(from: name, answer)).contains(.save) { _ = SavedRound(round) }
      }
    }
    if case .failed(let error) = round.outcome { throw error }
  }

  /// Adds the CPU time of `body` to `seconds`.
  private static func measure<Result>(
    _ seconds: inout Double, _ body: () throws -> Result
  ) rethrows -> Result {
    func now() -> Double {
      var time = timespec()
      clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
      return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
    }
    let start = now()
    defer { seconds += now() - start }
    return try body()
  }
}
