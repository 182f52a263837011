import Base
import TestScheduling
import Testing

@testable import UserCore

@Suite(.computes) struct RecentEntriesTests {
  private let key = SecretBytes(randomCount: 32, entropy: Runtime.entropy)
  private let object = ObjectID(Array(repeating: 1, count: 16))!
  private let start = Instant.now

  private func name(_ number: Int) -> CacheFolder.Name { .init(object: object, part: "\(number)") }

  @Test func theLeastRecentlyUsedEntriesMakeRoom() {
    var recent = RecentEntries(capacityBytes: 80_000)
    for number in 0..<20 {
      let now = start + .seconds(number)
      recent.keep(Array(repeating: 1, count: 9000), as: name(number), key: key, at: now)
      #expect(recent.bytes(of: name(0), key: key, at: now)?.count == 9000)
      #expect(recent.sizeBytes <= 80_000)
    }
    #expect(recent.bytes(of: name(1), key: key, at: start) == nil)
    #expect(recent.bytes(of: name(19), key: key, at: start) != nil)
  }

  @Test func anEntryNeedsItsKeyAndExpires() {
    var recent = RecentEntries()
    recent.keep([1], as: name(0), key: key, at: start)
    let other = SecretBytes(randomCount: 32, entropy: Runtime.entropy)
    #expect(recent.bytes(of: name(0), key: other, at: start) == nil)
    recent.removeExpired(at: start + RecentEntries.life - .seconds(1))
    #expect(recent.sizeBytes > 0)
    recent.removeExpired(at: start + RecentEntries.life)
    #expect(recent.sizeBytes == 0)
  }
}
