import Base
import Federation
import Glibc

/// The cost of one session with real cryptography. It includes the serialization of each state
/// that must be saved, but no disk and no network.
public struct SumCost: Sendable {
  public struct Member: Sendable {
    public var seconds = 0.0
    public var sentBytes = 0
    /// Without the common model.
    public var receivedBytes = 0
  }

  public private(set) var coordinatorSeconds = 0.0
  public private(set) var members: [Member]

  public init(members count: Int, parameters: Int, isMedian: Bool) throws {
    members = Array(repeating: Member(), count: count)
    let sites = try SumSites(
      count: count, aggregation: isMedian ? .median : .secure, entropy: SystemEntropy(),
      cryptography: StandardCryptography())
    var round = try sites.round(sites.order(parameters: parameters))
    var states = Array(repeating: SumMember(), count: count)
    func step(_ site: Int, _ event: SumMember.Event, _ cost: inout Member) throws -> [UInt8]? {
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
      let riders = SumSites.riders(of: site).words
      _ = try step(site, .order(round.order), &members[site])
      _ = try step(site, .trained(update: update, riders: riders), &members[site])
    }
    let names = sites.contexts.map(\.name)
    while let name = round.awaited.first, let site = names.firstIndex(of: name) {
      let request = Self.measure(&coordinatorSeconds) { round.request(for: name) ?? [] }
      let answer = try step(site, .request(request), &members[site]) ?? []
      members[site].receivedBytes += request.count
      members[site].sentBytes += answer.count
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
