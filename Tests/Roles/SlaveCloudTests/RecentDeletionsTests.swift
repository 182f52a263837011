import Messages
import TestScheduling
import Testing

@testable import SlaveCloud

@Suite(.computes) struct RecentDeletionsTests {
  @Test func aReaderGetsEachDeletionOnceOrLearnsOfAGap() {
    let names = (UInt8(0)..<9).map { [UInt8](repeating: $0, count: 16) }
    var deletions = RecentDeletions(capacity: 4)
    deletions.add(names[..<3])
    let first = deletions.page(after: [], limit: 2)
    let second = deletions.page(after: first.position, limit: 2)
    #expect(first.names + second.names == Array(names[..<3]))
    #expect(first.more && !second.more && !second.hasGap)
    deletions.add(names[3...])
    let third = deletions.page(after: second.position, limit: 9)
    #expect(third.hasGap && third.names == Array(names[7...]))

    var restarted = RecentDeletions()
    restarted.add(names)
    #expect(restarted.page(after: third.position, limit: 9).names == names)
  }
}
