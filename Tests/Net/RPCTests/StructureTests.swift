import Base
import CWire
import Logging
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import Transport

/// Compares data structures with simple models under random operations. The seed is printed.
@Suite(.calls) struct StructureTests {
  @Test func theStreamTableBehavesLikeADictionary() {
    let entropy = SeededEntropy.announced()
    let scripted = ScriptedConnection(.server)
    defer { scripted.end() }
    var table = StreamTable()
    var model: [UInt32: Stream] = [:]
    for round in 0..<20_000 {
      // Use numbers that collide in the table.
      let step: UInt32 = entropy.uniform(below: 2) == 0 ? 1 : 512
      let id = 1 + step * UInt32(entropy.uniform(below: 300))
      if entropy.uniform(below: 5) < (round < 10_000 ? 3 : 2) {
        if model[id] == nil {
          let stream = Stream(
            id: id, connection: scripted.connection, sendCredit: 0, windowBytes: 0)
          table.insert(stream)
          model[id] = stream
        }
      } else {
        let removed = table.remove(id)
        let expected = model.removeValue(forKey: id)
        #expect(removed === expected)
      }
      let other = 1 + UInt32(entropy.uniform(below: 1000))
      #expect(table[other] === model[other])
      #expect(table.count == model.count)
    }
    #expect(Set(table.all.map(\.id)) == Set(model.keys))
    for (id, stream) in model { #expect(table[id] === stream) }
    let rest = table.removeAll()
    #expect(rest.count == model.count)
    #expect(table.count == 0 && table.all.isEmpty && table[1] == nil)
  }

  @Test func theTurnQueueIsFirstInFirstOut() {
    let entropy = SeededEntropy.announced()
    let scripted = ScriptedConnection(.server)
    defer { scripted.end() }
    var queue = TurnQueue()
    var model: [UInt32] = []
    for id in 1...5000 as ClosedRange<UInt32> {
      if entropy.uniform(below: 100) < 52 {
        queue.append(Stream(id: id, connection: scripted.connection, sendCredit: 0, windowBytes: 0))
        model.append(id)
      } else {
        let taken = queue.takeFirst()
        let expected = model.isEmpty ? nil : model.removeFirst()
        #expect(taken?.id == expected)
      }
      #expect(queue.count == model.count && queue.isEmpty == model.isEmpty)
    }
    queue.removeAll()
    let none = queue.takeFirst()
    #expect(queue.isEmpty && none == nil)
  }

  /// The names of all methods in the schemas.
  private static let methods = (0..<sfm_registered_method_count).map { index in
    let entry = sfm_registered_method_at(index).pointee
    return String(cString: entry.service.pointee.name) + "/" + String(cString: entry.method)
  }.sorted()

  @Test func routesAreFoundByTheirFullNameOnly() throws {
    let names = Self.methods
    // Each method has a different set of roles, and the first one is open.
    let roles = names.indices.map { place in
      Set(Role.allCases.enumerated().filter { place >> $0.offset & 1 == 1 }.map(\.element))
    }
    let table = PermissionTable(
      Dictionary(uniqueKeysWithValues: zip(names, roles)), open: [names[0]],
      clusterWide: Set(names.suffix(5)))
    let routes = RouteTable(
      names.map { Route(name: $0, idempotency: .unknown, start: { _, _, _, _ in }) }, table)
    func find(_ name: String) -> RouteTable.Entry? {
      Array(name.utf8).withUnsafeBytes { routes.find($0) }
    }
    for (index, name) in names.enumerated() {
      let entry = try #require(find(name))
      #expect(entry.route.name == name && entry.index == index)
      for role in Role.allCases {
        for node in ["n", "north/n"] {
          let caller = try #require(Identity(cluster: "test", role: role, node: node))
          #expect(entry.allows(caller) == (table.refusal(of: name, to: caller) == nil))
        }
      }
      #expect(entry.allows(nil) == (table.refusal(of: name, to: nil) == nil))
      for wrong in [String(name.dropLast()), name + "s", name + "\0", name.uppercased()] {
        #expect(find(wrong) == nil)
      }
    }
    #expect(find("") == nil)
  }

  @Test func collectedBytesKeepTheirOrder() {
    let entropy = SeededEntropy.announced()
    // The last one exceeds the initial allocation.
    for expected in [1, 4096, 300_000, 9_000_000] {
      let bytes = SeededEntropy(seed: entropy.next()).bytes(expected)
      let collector = BulkCollector(expected: expected)
      while collector.remaining > 0 {
        let room = min(collector.remaining, 1 + Int(entropy.uniform(below: 1_500_000)))
        let filled = collector.filled
        // A read may return fewer bytes than there is room for, or none.
        let count = min(room, Int(entropy.uniform(below: 1_500_000)))
        let put = collector.withRoom(room) { target in
          #expect(target.count == room)
          target.copyBytes(from: bytes[filled..<filled + count])
          return count
        }
        #expect(put == count && collector.filled == filled + count)
      }
      #expect(collector.take() == bytes)
    }
  }

  @Test func thePingLimitIsTheDocumentedOne() {
    var watch = ConnectionWatch()
    var now: UInt64 = 5_000_000_000
    func allowed() -> Bool { watch.allowsPing(at: now) }
    for _ in 0..<32 { #expect(allowed()) }
    #expect(!allowed())
    now += 499_999_999
    #expect(!allowed())
    now += 1
    #expect(allowed())
    #expect(!allowed())
    // The burst is bounded however long the silence was.
    now += 1_000_000_000_000
    for _ in 0..<32 { #expect(allowed()) }
    #expect(!allowed())
    // Three pings need 1.5 seconds and are sent in 1.52. Remainders must not be lost.
    now += 100_000_000_000
    for round in 0..<3000 {
      now += round % 3 == 2 ? 540_000_000 : 490_000_000
      #expect(allowed(), "ping \(round)")
    }
  }

  @Test func linesAboveTheLimitAreCountedInsteadOfLogged() {
    let clock = ManualClock()
    let limiter = LogLimiter(clock: clock)
    for _ in 0..<LogLimiter.linesAtOnce {
      #expect(limiter.take("closed") == .granted(leftOut: 0))
    }
    for _ in 0..<1000 {
      #expect(limiter.take("closed") == .leftOut)
    }
    #expect(limiter.take("another kind") == .granted(leftOut: 0))
    clock.advance(seconds: 1)
    #expect(limiter.take("closed") == .granted(leftOut: 1000))
    #expect(limiter.take("closed") == .granted(leftOut: 0))
    #expect(limiter.take("closed") == .leftOut)
  }
}
