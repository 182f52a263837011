import Base
import Keys
import Messages
import RPC
import Raft
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// What an honest master takes from a stolen voter.
@Suite(.calls, .teardown) struct EntryValidatorTests {
  private let authority: TestAuthority
  private let trail = CapturedAudit()
  private let validator: EntryValidator
  private let clock = ManualClock()
  private let applied: Locked<AppliedTime>
  private let bulletin: Locked<Bulletin?>

  init() throws {
    authority = try TestAuthority()
    let applied = Locked(
      AppliedTime(running: RunningTime(milliseconds: 100 * 86_400_000), date: clock.wallTime()))
    self.applied = applied
    bulletin = Locked(authority.bulletin())
    validator = EntryValidator(
      keys: .unchanging(.master()), bulletin: bulletin, undoDays: 14,
      audit: trail, clock: clock, applied: { applied.withLock { $0 } })
  }

  private func takes(_ entry: Entry, at index: Index = 8, from role: Role) async throws -> Bool {
    let append = Message.Append(
      previous: Position(term: 1, index: index - 1), entries: [entry], commit: 0)
    let sender = try authority.identity(role, "thief")
    return await (try? validator.check(append, from: sender)) != nil
  }

  private func entry(_ command: LogCommand.Command, at time: UInt64 = 0) -> Entry {
    Entry(
      term: 1,
      payload: .command(LogCommand(command: command, proposedAtMilliseconds: time).encoded()))
  }

  @Test(arguments: [Payload.command([]), .membership(Membership([Voter(id: "a", role: .data)]))])
  func aWitnessOnlyPassesOnWhatAMasterWroteAtThatPosition(payload: Payload) async throws {
    let plain = Entry(term: 1, payload: payload)
    let mac = EntryValidator.mac(plain, at: 8, .master())
    #expect(try await takes(Entry(term: 1, payload: payload, mac: mac), from: .witness))
    #expect(try await takes(Entry(term: 2, payload: .nothing), from: .witness))
    #expect(validator.alarm == "" && trail.events == [])
    for (forged, index) in [
      (plain, 8), (Entry(term: 1, payload: payload, mac: mac), 9),
      (Entry(term: 2, payload: payload, mac: mac), 8),
      (Entry(term: 1, payload: .command([1]), mac: mac), 8),
      (Entry(term: 1, payload: payload, mac: Array(mac.prefix(4))), 8),
      (
        Entry(term: 1, payload: payload, mac: EntryValidator.mac(plain, at: 8, .master(seed: 8))), 8
      ),
    ] as [(Entry, Index)] {
      #expect(try await !takes(forged, at: index, from: .witness))
    }
    #expect(validator.alarm.contains("thief") && trail.events.map(\.isAlarm) == [true])
  }

  @Test(arguments: [Role.witness, .master])
  func keysThatAStandbyMayLackRaiseAnAlarmOnlyAfterAMinute(sender: Role) async throws {
    bulletin.withLock {
      $0?.directory = ["kce-1", "kce-2"].map {
        NodeAddress(node: $0, role: Role.keyControl.rawValue)
      }
    }
    let key = KnownKey(KeyID(.threshold, 1))
    let forget = entry(.forgetHistory(ForgetHistory(retiredKey: key)))
    let unknownMAC: [UInt8] = [0, 0, 0, 9] + repeatElement(0, count: 16)
    let doubtful = Entry(term: 1, payload: forget.payload, mac: unknownMAC)
    for (seconds, isAlarmDue) in [(0, false), (59, false), (1, true)] {
      clock.advance(by: .seconds(seconds))
      #expect(try await !takes(doubtful, from: sender))
      #expect(validator.alarm.isEmpty != isAlarmDue)
    }
  }

  @Test func anEarlyErasureNeedsTheOfficersSignatures() async throws {
    let order = ErasureOrder(number: 1, site: "main", subjectIDs: [[1]])
    var widened = authority.signed(order)
    widened.subjectIDs.append([2])
    let expiry: UInt64 = 86 * 86_400_000
    for (erase, isTaken) in [
      (EraseFiles(order: authority.signed(order)), true), (EraseFiles(order: order), false),
      (EraseFiles(order: try TestAuthority().signed(order)), false),
      (EraseFiles(order: widened), false), (EraseFiles(removedUntilMilliseconds: expiry), true),
      (EraseFiles(removedUntilMilliseconds: expiry + 86_400_000), false),
    ] {
      #expect(try await takes(entry(.eraseFiles(erase)), from: .master) == isTaken, "\(erase)")
    }
  }

  private func takesTick(hours: UInt64, dated date: UInt64 = 0) async throws -> Bool {
    let time = RunningTime(milliseconds: (2400 + hours) * 3_600_000)
    let tick = entry(.tick(Tick(runningMilliseconds: time.milliseconds)), at: date)
    guard try await takes(tick, from: .master) else { return false }
    applied.withLock { $0 = AppliedTime(running: time, date: Timestamp(milliseconds: date)) }
    return true
  }

  @Test func neitherSmallStepsNorFalseDatesHurryTheRunningTime() async throws {
    for hours: UInt64 in 1...14 { #expect(try await takesTick(hours: hours) == (hours <= 12)) }
    clock.advance(seconds: 2 * 3600)
    #expect(try await takesTick(hours: 14, dated: 2 * clock.wallMilliseconds()))
  }

  @Test func aFollowerThatWasAwayTakesTheTicksOfThatTime() async throws {
    let left = clock.wallMilliseconds()
    clock.advance(seconds: 1000 * 3600)
    for hours: UInt64 in [1, 500, 1000] {
      #expect(try await takesTick(hours: hours, dated: left + hours * 3_600_000))
    }
    #expect(try await !takesTick(hours: 1013))
  }

  @Test(arguments: [(-30, true), (-20, false), (0, false), (2, true)])
  func aDateInTheFutureOrOutOfOrderRaisesAnAlarm(hours: Int, isWrong: Bool) async throws {
    clock.advance(seconds: 24 * 3600)
    let dated = entry(.tick(Tick()), at: UInt64(Int(clock.wallMilliseconds()) + hours * 3_600_000))
    for _ in 0..<2 { #expect(try await takes(dated, from: .master)) }
    #expect(trail.events.map(\.action) == (isWrong ? ["wrong date"] : []))
  }

  @Test func aMasterAuditsEachErasureAndTheObjectsThatASnapshotLacks() async throws {
    let folder = try TemporaryDirectory("audited")
    let state = try ClusterState(path: folder.path("state.sqlite"), audit: trail)
    let empty = try await state.writeSnapshot(to: folder.path("snapshot"))
    let objects = [SampleObject(1), SampleObject(2)]
    let uploads = objects.flatMap { $0.upload() }
    _ = try await state.apply(
      (uploads + [.erase(objects[0].id)]).map { LogCommand(command: $0) }, first: 1)
    try await state.install(folder.path("snapshot"), base: empty)
    #expect(trail.events.map(\.files) == objects.map { [$0.fileID] })
    #expect(trail.events.map(\.isAlarm) == [true, true])
  }

  @Test func historyGoesOnlyAfterUndoDaysOrWithItsKey() async throws {
    let expiry: UInt64 = 86 * 86_400_000
    for (forget, isTaken) in [
      (ForgetHistory(replacedUntilMilliseconds: expiry), true),
      (ForgetHistory(replacedUntilMilliseconds: expiry + 86_400_000), false),
      (ForgetHistory(retiredKey: KnownKey(kind: .image, version: 1, scope: "main:default")), false),
      (
        ForgetHistory(retiredKey: KnownKey(kind: .image, version: 1, scope: "former:default")), true
      ),
    ] {
      #expect(try await takes(entry(.forgetHistory(forget)), from: .master) == isTaken)
    }
  }

  @Test func anOperatorAloneTakesOnlyOneSlaveOutOfService() async throws {
    let harness = try await MasterHarness(background: false)
    let person = try harness.channel(.operator, "alice")
    func declareLost(_ slave: String) async -> Reason? {
      let decision = SetSlaveConditionRequest(slave: slave, condition: .lost)
      let request = ChangeSlaveRequest(change: .setCondition(decision))
      return await rpcError { try await person.ask(MasterCloudMethods.changeSlave, request) }?
        .reason
    }
    harness.master.follow(authority.bulletin(released: ["scs-3"]))
    #expect(await declareLost("scs-1") == nil)
    #expect(await declareLost("scs-2") == .notReleased)
    #expect(await declareLost("scs-3") == nil)
  }
}
