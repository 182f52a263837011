import Base
import Enrollment
import ImagePipeline
import ImageTestSupport
import Messages
import TestScheduling
import Testing

@testable import RPC

/// Which masters are asked, in which order, and whose answer counts.
@Suite(.calls) struct MasterReadsTests {
  private let context = CallContext(
    method: "m", caller: nil,
    deadlineNanoseconds: SystemClock().monotonicNanoseconds() + 600_000_000_000, metadata: [])

  /// - Parameters:
  ///   - any: the error of the first other master, or nil if it answers. `leader` likewise.
  /// - Returns: the masters that were asked, without repetitions; and which one answered, or the
  ///   error.
  private func ask(
    age: UInt64, any: RPCError?, leader: RPCError?
  ) async throws -> (asked: [String], outcome: String) {
    let network = try TestNetwork()
    func client() throws -> ServiceClient {
      ServiceClient(over: [try network.masterChannel(as: .imageUser, "mu-1")])
    }
    let leading = try client()
    let whichever = try client()
    let asked = Locked<[String]>([])
    let reads = MasterReads(leader: leading, any: whichever)
    let outcome: String
    do {
      outcome = try await reads.ask(maximumAgeMilliseconds: age, within: context) { client in
        let (name, error) = client === leading ? ("leader", leader) : ("any", any)
        asked.withLock { if $0.last != name { $0.append(name) } }
        if let error { throw error }
        return name
      }
    } catch {
      outcome = (error as? RPCError)?.reason?.rawValue ?? "\(error)"
    }
    leading.close()
    whichever.close()
    await network.stop([])
    return (asked.withLock { $0 }, outcome)
  }

  @Test func currentStateComesFromTheLeader() async throws {
    #expect(try await ask(age: 0, any: nil, leader: nil) == (["leader"], "leader"))
  }

  @Test func olderStateComesFromAnyMaster() async throws {
    #expect(try await ask(age: 1000, any: nil, leader: nil) == (["any"], "any"))
  }

  /// The image was stored or moved recently, or the state is older than allowed.
  @Test(arguments: [StatusCode.notFound, .dataLoss, .unavailable, .internalError])
  func leaderIsAskedIfAnOlderStateIsNotEnough(code: StatusCode) async throws {
    let old = RPCError(code, "old")
    #expect(try await ask(age: 1000, any: old, leader: nil) == (["any", "leader"], "leader"))
  }

  @Test func invalidRequestsAreNotRepeated() async throws {
    let wrong = RPCError(.invalidArgument, "no", reason: .unusableFilter)
    #expect(try await ask(age: 1000, any: wrong, leader: nil) == (["any"], "UnusableFilter"))
  }

  @Test func olderAnswerCountsWithoutALeader() async throws {
    let away = RPCError(.unavailable, "away", reason: .draining)
    let missing = RPCError(.notStored, "none")
    #expect(try await ask(age: 1000, any: missing, leader: away).outcome == "NotStored")
    #expect(try await ask(age: 1000, any: away, leader: missing).outcome == "NotStored")
    let stale = RPCError(.tooStale, "old")
    #expect(try await ask(age: 1000, any: stale, leader: away).outcome == "Draining")
  }
}
