import Messages
import Raft
import TestScheduling
import Testing

@testable import MasterCloud

@Suite(.computes) struct NewcomerTests {
  @Test(arguments: [
    ("mcs-1", "mcs-2", ""), ("mcs-1", "witness-1", ""), ("mcs-1", "mcs-2 witness-1", "witness-1"),
    ("mcs-1 witness-1", "mcs-2 witness-2", "mcs-2"), ("mcs-1 mcs-2 witness-1", "mcs-3", ""),
  ])
  func theLeaderAddsVotersOnlyTowardsTwoMastersAndAWitness(
    present: String, waiting: String, next: String
  ) {
    let voters = present.split(separator: " ").map {
      Voter(id: NodeID(String($0)), role: $0.hasPrefix("mcs") ? .data : .witness)
    }
    let announced = "\(waiting) \(present)".split(separator: " ").map {
      NodeAddress(node: String($0), role: String($0.dropLast(2)))
    }
    #expect(Newcomers.nextVoter(among: announced, for: Membership(voters))?.node ?? "" == next)
  }
}
