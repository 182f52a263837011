import Base
import TestScheduling
import Testing

@Suite(.computes) struct DigestTests {
  @Test func onePassGivesTheDigestsOfTwoMessagesOfAnyLengths() {
    let counts = [0, 1, 54, 55, 56, 57, 63, 64, 65, 119, 120, 128, 1000, 70_001]
    let messages = counts.map(SystemEntropy().bytes)
    for first in messages {
      for second in messages {
        let both = sha256(first, and: second)
        #expect(both.first == sha256(first), "\(first.count) beside \(second.count) bytes")
        #expect(both.second == sha256(second), "\(second.count) beside \(first.count) bytes")
      }
    }
  }
}
