import Base
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import Enrollment
@testable import Keys

@Suite(.calls) struct KeySourceTests {
  /// A key control entity that counts calls.
  private final class KeyControl: Sendable {
    private let calls = Locked(0)
    /// Nil if it is unreachable.
    let reply: Locked<KeyRing?>

    init(_ reply: KeyRing?) { self.reply = Locked(reply) }

    func fetch() throws -> KeyRing {
      calls.withLock { $0 += 1 }
      guard let ring = reply.withLock({ $0 }) else { throw RPCError(.unavailable, "unreachable") }
      return ring
    }

    var callCount: Int { calls.withLock { $0 } }
  }

  private static func ring(versions: UInt32, fill: UInt8 = 1) -> KeyRing {
    var keys: [KeyID: SecretBytes] = [:]
    for version in 1...versions {
      keys[KeyID(.threshold, version)] = SecretBytes([UInt8](repeating: fill, count: 32))
    }
    return KeyRing(keys: keys, codeSpaces: ["a"])
  }

  private static func source(_ control: KeyControl, _ clock: ManualClock) -> KeySource {
    KeySource(ring(versions: 1), clock: clock) { _ in try control.fetch() }
  }

  @Test func aMissingVersionIsFetchedButNotTooOften() async throws {
    let clock = ManualClock()
    let control = KeyControl(Self.ring(versions: 1))
    let source = Self.source(control, clock)
    _ = await source.ring(holding: .threshold, version: 1)
    #expect(control.callCount == 0)
    for _ in 0..<5 { _ = await source.ring(holding: .threshold, version: 2) }
    #expect(control.callCount == 1, "an invented version causes one call")
    control.reply.withLock { $0 = Self.ring(versions: 2) }
    clock.advance(seconds: 10)
    let ring = await source.ring(holding: .threshold, version: 2)
    #expect(ring.key(.threshold, version: 2) != nil)
    #expect(source.ring.current(.threshold)?.version == 2)
    #expect(control.callCount == 2)
  }

  /// The worker that waits for it refreshes the keys itself, and must not wake itself.
  @Test func onlyAChangeOfTheClosedKeysIsSignalled() async throws {
    struct PauseCounter: Base.Clock {
      let pauses = Locked(0)
      func monotonicNanoseconds() -> UInt64 { 0 }
      func wallMilliseconds() -> UInt64 { 0 }
      func block(for duration: Duration) { pauses.withLock { $0 += 1 } }
      func sleep(for duration: Duration) { pauses.withLock { $0 += 1 } }
    }
    let control = KeyControl(nil)
    let source = Self.source(control, ManualClock())
    var closed = KnownKey(KeyID(.index, 1))
    closed.state = .closed
    for (known, isSignalled) in [([], false), ([closed], true), ([closed], false)] {
      let inventory = SignedInventory(inventory: KeyInventory(keys: known).encoded())
      control.reply.withLock {
        $0 = KeyRing(keys: [:], codeSpaces: ["a"], known: known, inventory: inventory)
      }
      try await source.refresh()
      let clock = PauseCounter()
      await source.closings.wait(atMost: .seconds(1), on: clock)
      #expect(clock.pauses.withLock { $0 } == (isSignalled ? 0 : 1))
    }
  }

  @Test func keysStayWhileTheKeyControlEntityIsUnreachable() async {
    let source = Self.source(KeyControl(nil), ManualClock())
    #expect(await source.ring(holding: .threshold, version: 9).key(.threshold, version: 1) != nil)
    await #expect(throws: RPCError.self) { try await source.refresh() }
  }

  /// Only a delivery proves that a key does not exist.
  @Test func aNeedIsUnknownUntilADeliveryForItArrives() async throws {
    let clock = ManualClock()
    let control = KeyControl(nil)
    let source = Self.source(control, clock)
    func reason(_ need: KeyNeed) async -> String? {
      do throws(RPCError) {
        return try await source.ring(meeting: [need]).meets(need) ? nil : "refused"
      } catch {
        #expect(error.code == .unavailable)
        return error.reason?.rawValue
      }
    }
    #expect(await reason(.codeSpace("a")) == nil)
    #expect(await reason(.codeSpace("b")) == Reason.keyControlUnreachable.rawValue)
    #expect(await reason(.codeSpace("b")) == Reason.keysNotFresh.rawValue)
    control.reply.withLock { $0 = Self.ring(versions: 2) }
    clock.advance(seconds: 10)
    #expect(await reason(.codeSpace("b")) == "refused")
    #expect(await reason(.codeSpace("b")) == "refused")
    // The last refresh was for another need. This key may be newer.
    #expect(await reason(.version(.index, 2)) == Reason.keysNotFresh.rawValue)
    #expect(await reason(.key(.threshold, version: 2)) == nil)
    #expect(control.callCount == 2)
    clock.advance(seconds: 10)
    #expect(await reason(.version(.index, 2)) == "refused")
  }

  @Test func callersAtTheSameTimeShareOneRefresh() async throws {
    let gate = Gate()
    let asked = Locked(0)
    let source = KeySource(Self.ring(versions: 1)) { _ in
      asked.withLock { $0 += 1 }
      await gate.wait()
      return Self.ring(versions: 2)
    }
    let found = try await withThrowingTaskGroup(of: Bool.self) { group in
      for _ in 0..<8 {
        group.addTask {
          try await source.ring(meeting: [.key(.threshold, version: 2)]).meets(
            .version(.threshold, 2))
        }
      }
      await eventually { asked.withLock { $0 } > 0 }
      await gate.open()
      return try await group.reduce(into: []) { $0.append($1) }
    }
    #expect(found == Array(repeating: true, count: 8))
    #expect(asked.withLock { $0 } == 1)
  }

  @Test(arguments: [true, false])
  func theNewerOfTwoRefreshesDecidesTheAlarm(isNewerRefused: Bool) async throws {
    let asked = Gate()
    let answer = Gate()
    let isFirst = Locked(true)
    let source = KeySource(Self.ring(versions: 1)) { known in
      let isOlder = isFirst.withLock { exchange(&$0, with: false) }
      if isOlder {
        await asked.open()
        await answer.wait()
      }
      if isOlder == isNewerRefused { return known }
      throw RPCError(.failedPrecondition, "an older copy", reason: .keyStoreBehind)
    }
    async let older: Void? = try? source.refresh()
    await asked.wait()
    try? await source.refresh()
    await answer.open()
    await older
    #expect(source.alarm == (isNewerRefused ? "an older copy" : ""))
  }

  /// The key store may be an older copy or have another key of the same version.
  @Test func aDeliveryNeverRemovesKeysThatTheStoreHasLost() async throws {
    let control = KeyControl(Self.ring(versions: 1))
    let source = KeySource(Self.ring(versions: 3)) { _ in try control.fetch() }
    #expect(source.alarm.isEmpty)
    try await source.refresh()
    #expect(source.ring.versions(.threshold) == [1, 2, 3])
    #expect(source.alarm.contains("lacks threshold/2, lacks threshold/3"))
    let other = SecretBytes([UInt8](repeating: 9, count: 32))
    control.reply.withLock { reply in
      reply = Self.ring(versions: 4, fill: 9)
    }
    let first = source.ring.key(.threshold, version: 1)
    try await source.refresh()
    #expect(source.ring.key(.threshold, version: 1) == first)
    #expect(source.ring.key(.threshold, version: 4) == other)
    #expect(source.alarm.contains("has another key as threshold/1"))
  }
}
