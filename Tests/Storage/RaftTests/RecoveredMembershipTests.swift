import TestScheduling
import Testing

@testable import Raft

@Suite(.computes) struct RecoveredMembershipTests {
  private static let old = Membership([
    Voter(id: "a", role: .data), Voter(id: "b", role: .data), Voter(id: "w", role: .witness),
  ])

  @Test func lostVotersCountAsReplaced() {
    let new = [Voter(id: "a", role: .data), Voter(id: "c", role: .data)]
    let recovered = Self.old.recovered(with: new, logIdentity: 7)
    #expect(recovered.voters == new)
    #expect(recovered.removed == ["b", "w"])
    #expect(!recovered.admits("b", configured: nil))
  }

  /// The new log has a new identity, so the empty voter has no votes that it could have forgotten.
  @Test func theNameOfALostVoterCanBeUsedAgain() throws {
    let replaced = try #require(Self.old.joint(.init(old: "b", new: Voter(id: "c", role: .data))))
      .afterChange
    #expect(replaced.removed == ["b"])
    let again = replaced.recovered(with: [Voter(id: "c", role: .data)], logIdentity: 7)
    #expect(again.removed == ["b", "a", "w"])
  }

  @Test func onlyVotersOfTheSameLogListenToEachOther() {
    let new = Self.old.recovered(with: Self.old.voters, logIdentity: 7)
    #expect(!Self.old.sharesLog(with: new.announcedLogIdentity))
    #expect(!new.sharesLog(with: Self.old.announcedLogIdentity))
    #expect(new.sharesLog(with: 7))
    // A node that has just been initialized to join knows no log yet.
    #expect(Membership([]).announcedLogIdentity == 0)
    #expect(new.sharesLog(with: 0))
    #expect(Membership([]).sharesLog(with: 7))
  }

  @Test func aReplacementKeepsTheIdentity() throws {
    let new = Self.old.recovered(with: Self.old.voters, logIdentity: 7)
    let joint = try #require(new.joint(.init(old: "b", new: Voter(id: "c", role: .data))))
    #expect(joint.logIdentity == 7)
    #expect(joint.afterChange.logIdentity == 7)
  }
}
