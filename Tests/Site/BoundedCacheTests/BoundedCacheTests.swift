import Base
import BoundedCache
import TestScheduling
import Testing

@Suite(.computes) struct BoundedCacheTests {
  private let start = Instant.now

  @Test func theLeastRecentlyUsedValuesMakeRoom() {
    var cache = BoundedCache<Int, String>(capacityBytes: 30)
    for key in 1...3 { cache.insert("\(key)", for: key, sizeBytes: 10) }
    cache.use(1)
    #expect(cache[2] == "2")
    #expect(!cache.hasRoom(forBytes: 1))
    let evicted = cache.insert("4", for: 4, sizeBytes: 15)
    #expect(evicted.map(\.key) == [2, 3])
    #expect(cache.keys == [1, 4])
    #expect(cache.sizeBytes == 25)
  }

  @Test func aValueAboveTheCapacityStaysAlone() {
    var cache = BoundedCache<Int, Int>(capacityBytes: 10)
    cache.insert(1, for: 1, sizeBytes: 5)
    cache.insert(2, for: 2, sizeBytes: 50)
    #expect(cache.keys == [2])
    cache.insert(3, for: 3)
    #expect(cache.keys == [3])
  }

  @Test func aUseBeginsTheLifetimeAgainAndAChangeDoesNot() {
    var cache = BoundedCache<Int, Int>(lifetime: .seconds(60))
    for key in 1...2 { cache.insert(0, for: key, at: start) }
    cache.use(1, at: start + .seconds(30))
    cache.update(2) { $0 += 1 }
    cache.removeExpired(at: start + .seconds(59))
    #expect(cache.values == [1, 0])
    cache.removeExpired(at: start + .seconds(60))
    #expect(cache.keys == [1])
  }

  @Test func shrinkingSkipsTheSparedValues() {
    var cache = BoundedCache<Int, Int>()
    for key in 1...5 { cache.insert(key, for: key, sizeBytes: 10) }
    let evicted = cache.shrink(toBytes: 30) { key, _ in key != 2 }
    #expect(evicted.map(\.key) == [1, 3])
    #expect(cache.keys == [2, 4, 5])
  }

  @Test func randomOperationsLeaveWhatAPlainListWould() {
    var random = SplitMix64(seed: 1)
    var cache = BoundedCache<Int, Int>(capacityBytes: 100, maximumCount: 8)
    var list: [(key: Int, size: Int)] = []
    for _ in 0..<2000 {
      let key = Int.random(in: 0..<16, using: &random)
      let old = list.firstIndex { $0.key == key }.map { list.remove(at: $0) }
      switch Int.random(in: 0..<4, using: &random) {
      case 0: #expect(cache.remove(key) == old?.size)
      case 1:
        #expect(cache.use(key) == old?.size)
        if let old { list.append(old) }
      default:
        let size = Int.random(in: 0..<30, using: &random)
        cache.insert(size, for: key, sizeBytes: size)
        list.append((key, size))
        while list.count > 8 || list.map(\.size).reduce(0, +) > 100 { list.removeFirst() }
      }
      #expect(cache.keys == list.map(\.key))
      #expect(cache.sizeBytes == list.map(\.size).reduce(0, +))
    }
  }
}
