import Base
import Enrollment
import Glibc
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// The copy that a user's daemon keeps, built from the changes it receives.
struct ChangeReader {
  var position = ChangePosition()
  private(set) var objects: [[UInt8]: [SearchablePicture]] = [:]
  /// How often the reader had to discard its copy.
  private(set) var restarts = 0
  private(set) var messages = 0

  mutating func take(_ message: ObjectChanges) {
    messages += 1
    #expect(message.encoded().count < 900_000)
    if message.startsAgain {
      objects = [:]
      restarts += 1
    }
    for change in message.changes {
      objects[change.objectID] = change.record?.pictures
    }
    position = message.position ?? ChangePosition()
  }

  /// Reads until the end, or stops after a number of messages.
  mutating func read(
    _ state: ClusterState, messages: Int = .max, mayBeBehind: Bool = false,
    between: () async throws -> Void = {}
  ) async throws {
    struct Interrupted: Error {}
    let user = Identity(cluster: "test", role: .imageUser, node: "mu-1")
    let stream = ChangeStream(
      queries: StateQueries(
        state: state, keys: .unchanging(.master()),
        gate: AdmissionGate(name: "queries", places: 16, bytes: 1, queueLimit: 16),
        readFeatures: { $0.map { $0.unsent.flatMap($0.verified) } }),
      context: CallContext(method: "", caller: user, deadlineNanoseconds: .max))
    let request = StreamChangesRequest(
      position: position, maximumAgeMilliseconds: mayBeBehind ? 1 : 0)
    var left = messages
    do {
      try await stream.answer(request) { message in
        take(message)
        left -= 1
        if left == 0 { throw Interrupted() }
        try await between()
      }
    } catch is Interrupted {}
  }
}

/// A state in which objects are stored and deleted, with the copy that a reader should have.
struct ChangingState {
  let folder: TemporaryDirectory
  private(set) var state: ClusterState
  private(set) var objects: [[UInt8]: [SearchablePicture]] = [:]
  private var next: UInt64 = 1
  private var epochs: [Int: UInt32] = [:]
  private var seed: UInt64 = 1

  init(kept: Int = 1000) throws {
    folder = try TemporaryDirectory("changes")
    state = try ClusterState(path: folder.path("state.sqlite"), keptChanges: kept)
  }

  /// Continues with the same past on another state.
  init(_ state: ClusterState, continuing other: ChangingState, seed: UInt64) {
    self = other
    self.state = state
    self.seed = seed
  }

  static func id(_ number: Int) -> [UInt8] {
    [0xB0 | UInt8(number >> 8), UInt8(number & 0xff)] + [UInt8](repeating: 7, count: 14)
  }

  private mutating func apply(_ commands: [LogCommand]) async throws {
    for outcome in try await state.apply(commands, first: next) { #expect(outcome.status == 0) }
    next += UInt64(commands.count)
  }

  /// Stores a new object under the id of `number`, which may have been used before.
  mutating func store(_ number: Int, pictures: Int = 1) async throws {
    seed += 1
    epochs[number, default: 0] += 1
    let entropy = SeededEntropy(seed: seed)
    var object = SampleObject(seed: seed, bytes: 10, id: Self.id(number))
    object.record.pictures = (0..<pictures).map { frame in
      SearchablePicture(
        frame: UInt32(frame), code: MaskedCode(test: UInt64(number)), entropy: entropy,
        hasRegions: frame < 32)
    }
    for place in 0..<pictures { object.record.pictures[place].encoder = 7 }
    try await apply(object.upload(epoch: epochs[number]!).map { LogCommand(command: $0) })
    objects[object.id] = object.record.pictures.map {
      SearchablePicture(
        frame: $0.frame, code: $0.code, sealedDescriptor: $0.sealedDescriptor,
        sealedEmbedding: $0.sealedEmbedding, encoder: $0.encoder)
    }
  }

  /// - Parameter request: Identifies a repeated request.
  mutating func delete(
    _ number: Int, request: UInt64? = nil, isRepetition: Bool = false
  ) async throws {

    try await apply([
      LogCommand(
        command: .erase(Self.id(number)),
        client: request == nil ? [] : [UInt8](repeating: 3, count: 16), sequence: request ?? 0)
    ])
    if !isRepetition { objects[Self.id(number)] = nil }
  }
}

@Suite(.calls) struct ChangeTests {
  @Test func aReaderReceivesEachChangeOnce() async throws {
    var changing = try ChangingState()
    var reader = ChangeReader()
    // An empty state sends one message too.
    try await reader.read(changing.state)
    #expect(reader.messages == 1 && reader.objects.isEmpty)
    for number in 0..<5 { try await changing.store(number, pictures: number) }
    try await reader.read(changing.state)
    #expect(reader.objects == changing.objects)
    let restarts = reader.restarts
    // Object 1 is deleted, object 2 is replaced three times, and object 9 is deleted before the
    // reader sees it.
    try await changing.delete(1)
    for _ in 0..<3 {
      try await changing.delete(2)
      try await changing.store(2)
    }
    try await changing.store(9)
    try await changing.delete(9)
    let page = try await changing.state.changes(after: reader.position, mayBeBehind: false).page
    #expect(page.objectIDs.map(\.bytes) == [1, 2, 9].map(ChangingState.id))
    #expect(page.isLast && page.files == [CollectionName(site: "main"): 4])
    try await reader.read(changing.state)
    #expect(reader.objects == changing.objects)
    #expect(reader.restarts == restarts)
    // Without changes the reader gets one empty message.
    let empty = try await changing.state.changes(after: reader.position, mayBeBehind: false)
    #expect(empty.page.objectIDs.isEmpty && empty.page.isLast && !empty.startsAgain)
    #expect(empty.page.next.position == reader.position)
  }

  /// An owner's daemon may repeat a deletion after another daemon has stored the object again.
  @Test func aRepeatedDeletionChangesNothing() async throws {
    var changing = try ChangingState()
    try await changing.state.fillIndex()
    try await changing.store(1)
    try await changing.delete(1, request: 1)
    try await changing.store(1)
    var reader = ChangeReader()
    try await reader.read(changing.state)
    let position = reader.position
    try await changing.delete(1, request: 1, isRepetition: true)
    try await reader.read(changing.state)
    #expect(reader.objects == changing.objects && reader.position == position)
    let found = try await changing.state.search([MaskedCode(test: 1)], count: 5)
    #expect(found.map(\.id.bytes) == [ChangingState.id(1)])
  }

  /// With 64 pictures for each object, a message has a few objects.
  @Test func anInterruptedReaderContinues() async throws {
    var changing = try ChangingState()
    for number in 0..<100 { try await changing.store(number, pictures: 64) }
    var reader = ChangeReader()
    try await reader.read(changing.state, messages: 2)
    #expect(reader.position.listedThrough.count == 16)
    #expect((2..<99).contains(reader.objects.count))
    // Objects before and after the reader's position are deleted, replaced and added.
    try await changing.delete(0)
    try await changing.delete(99)
    try await changing.delete(1)
    try await changing.store(1, pictures: 2)
    try await changing.store(200)
    try await reader.read(changing.state)
    #expect(reader.objects == changing.objects)
    #expect(reader.restarts == 1)
    #expect(reader.position.listedThrough.isEmpty)
    // The same during the transfer of changes.
    for number in 300..<400 { try await changing.store(number, pictures: 64) }
    let before = reader.objects.count
    try await reader.read(changing.state, messages: 1)
    #expect((1..<99).contains(reader.objects.count - before))
    try await reader.read(changing.state)
    #expect(reader.objects == changing.objects && reader.restarts == 1)
  }

  @Test func changesDuringTheListingAreSentAfterIt() async throws {
    var changing = try ChangingState()
    for number in 0..<100 { try await changing.store(number, pictures: 64) }
    var reader = ChangeReader()
    var count = 0
    try await reader.read(changing.state) {
      // Delete objects that were listed already, too.
      try await changing.delete(count)
      try await changing.store(1000 + count)
      count += 1
    }
    #expect(count > 2)
    // Changes after the start of the last page wait for the next call, so a fast writer cannot keep
    // the reader busy.
    try await reader.read(changing.state)
    #expect(reader.objects == changing.objects && reader.restarts == 1)
  }

  @Test func onlyTheLastChangesAreKept() async throws {
    var changing = try ChangingState(kept: 5)
    for number in 0..<3 { try await changing.store(number) }
    var readers = [ChangeReader(), ChangeReader()]
    for index in readers.indices { try await readers[index].read(changing.state) }
    for number in 3..<7 { try await changing.store(number) }
    // The oldest of the five stored changes is the last one that this reader has.
    try await readers[0].read(changing.state)
    #expect(readers[0].restarts == 1)
    try await changing.delete(0)
    try await readers[1].read(changing.state)
    #expect(readers[1].restarts == 2)
    try await readers[0].read(changing.state)
    #expect(readers[0].restarts == 1)
    for reader in readers { #expect(reader.objects == changing.objects) }
  }

  /// Changes are forgotten faster than the reader receives them. It must notice and must not miss
  /// any.
  @Test func aReaderStartsAgainIfItsPositionIsNoLongerStored() async throws {
    var changing = try ChangingState(kept: 5)
    for number in 0..<600 { try await changing.store(number) }
    var reader = ChangeReader()
    let error = await #expect(throws: RPCError.self) {
      try await reader.read(changing.state) {
        for number in 0..<6 {
          try await changing.delete(number)
          try await changing.store(number)
        }
      }
    }
    #expect(error?.code == .unavailable && error?.reason == .changesForgotten)
    #expect(!reader.position.listedThrough.isEmpty)
    try await reader.read(changing.state)
    #expect(reader.restarts == 2 && reader.objects == changing.objects)
  }

  /// A master that was restored from a copy has another history. The reader must discard
  /// everything it has.
  @Test func aReaderNoticesAnotherHistory() async throws {
    var lost = try ChangingState()
    for number in 0..<3 { try await lost.store(number) }
    var old = ChangeReader()
    var current = ChangeReader()
    try await old.read(lost.state)
    _ = try await lost.state.writeSnapshot(to: lost.folder.path("copy.sqlite"))
    let past = lost
    for number in 3..<6 { try await lost.store(number) }
    try await current.read(lost.state)
    var restored = ChangingState(
      try ClusterState(path: lost.folder.path("copy.sqlite")), continuing: past, seed: 900)
    // The reader is ahead of the restored master.
    try await current.read(restored.state)
    #expect(current.restarts == 2 && current.objects == restored.objects)
    // The restored master now has more changes than the reader, but other objects.
    try await current.read(lost.state)
    for number in 3..<9 { try await restored.store(number + 10) }
    try await current.read(restored.state)
    #expect(current.objects == restored.objects)
    // A reader that stopped before the copy continues.
    try await old.read(restored.state)
    #expect(old.restarts == 1 && old.objects == restored.objects)
  }

  /// A follower cannot distinguish a reader that is ahead from one with another history.
  @Test func aFollowerRefusesAReaderThatIsAhead() async throws {
    var leader = try ChangingState()
    try await leader.store(1)
    _ = try await leader.state.writeSnapshot(to: leader.folder.path("follower.sqlite"))
    let follower = try ClusterState(path: leader.folder.path("follower.sqlite"))
    var reader = ChangeReader()
    try await reader.read(follower, mayBeBehind: true)
    #expect(reader.objects == leader.objects)
    try await leader.store(2)
    try await reader.read(leader.state)
    let error = await #expect(throws: RPCError.self) {
      try await reader.read(follower, mayBeBehind: true)
    }
    #expect(error?.code == .unavailable && error?.reason == .behind)
    #expect(reader.objects == leader.objects && reader.restarts == 1)
  }

  @Test func invalidPositionsStartFromTheBeginning() async throws {
    var changing = try ChangingState()
    for number in 0..<3 { try await changing.store(number) }
    var known = ChangeReader()
    try await known.read(changing.state)
    let long = [UInt8](repeating: 255, count: 1 << 20)
    let wrong: [(inout ChangePosition) -> Void] = [
      { $0.index = .max }, { $0.index = 1 << 63 }, { $0.index = 0 }, { $0.index += 1 },
      { $0.index -= 1 }, { $0.history = [] }, { $0.history = Array(long[..<1000]) },
      { $0.history[0] ^= 1 }, { $0.listedThrough = long }, { $0.listedThrough = [1] },
    ]
    for (number, change) in wrong.enumerated() {
      var reader = ChangeReader()
      reader.position = known.position
      change(&reader.position)
      try await reader.read(changing.state)
      #expect(reader.restarts == 1, "change \(number)")
      #expect(reader.objects == changing.objects && reader.position == known.position)
    }
  }

  /// Readers start and stop at random times. In the end each has the stored objects.
  @Test func readersEndWithTheStoredObjects() async throws {
    let entropy = SeededEntropy.announced()
    for _ in 0..<(getenv("SFMEDIR_LONG_TESTS") == nil ? 1 : 5) {
      var changing = try ChangingState(kept: 40)
      var readers = Array(repeating: ChangeReader(), count: 3)
      for _ in 0..<300 {
        let number = Int(entropy.uniform(below: 60))
        if changing.objects[ChangingState.id(number)] == nil {
          try await changing.store(number, pictures: Int(entropy.uniform(below: 65)))
        } else {
          try await changing.delete(number)
        }
        if entropy.uniform(below: 8) == 0 {
          let reader = Int(entropy.uniform(below: 3))
          try await readers[reader].read(
            changing.state, messages: 1 + Int(entropy.uniform(below: 3)))
        }
      }
      for index in readers.indices {
        try await readers[index].read(changing.state)
        #expect(readers[index].objects == changing.objects)
      }
    }
  }
}
