import Base
import Enrollment
import Foundation
import ImageEncoder
import ImageTestSupport
import Keys
import Messages
import RPC
import Similarity
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import Catalogue
@testable import ImagePipeline
@testable import UserCore

/// The index on disk: restarts, erasures and damage.
@Suite(.calls, .teardown) struct SavedIndexTests {
  private let folder: TemporaryDirectory
  private let encoder: EncoderModel
  private let first: UserFixture
  private var ids: [FileID] = []

  init() async throws {
    folder = try TemporaryDirectory()
    encoder = try TestEncoder.model()
    first = try UserFixture(
      indexPath: folder.path("index"), models: ModelSet(TestImages.model(), encoder: encoder))
    for (number, word) in ["quetzalcoatl", "wombat"].enumerated() {
      ids.append(
        try await first.store(
          TestImages.png(number), labels: ["report": "A \(word)."], encoder: encoder))
    }
    _ = try await first.series()
  }

  /// Stores so many other pictures that the first two leave the memory.
  private func fillSegment() async throws {
    for number in 2..<67 {
      var object = try await TestObject([TestImages.png(number)])
      let cipher = try CaseView(object.answer(), keys: TestImages.keys()).pictureCipher()
      object.record.pictures = (UInt32(0)..<64).map {
        var picture = SearchablePicture(frame: $0, code: object.record.pictures[0].code)
        cipher.add(descriptor: Array(repeating: 127, count: 64), to: &picture)
        return picture
      }
      try await first.site.put(object)
    }
    _ = try await first.series()
    #expect(try files(".segment").count == 1)
  }

  private func files(_ ending: String = "") throws -> [String] {
    try Runtime.disk.names(in: folder.path("index")).filter { $0.hasSuffix(ending) }.map {
      "index/\($0)"
    }
  }

  private func restarted(as node: String = "mu-2") throws -> UserFixture {
    try UserFixture(
      indexPath: folder.path("index"), network: first.network, node: node,
      models: first.core.resources.models
    )
  }

  private var listings: Int {
    first.changeRequests.count { !$0.idsOnly && $0.position?.index ?? 0 == 0 }
  }

  private func expectSecondPicture(at daemon: UserFixture) async throws {
    let found = try await daemon.search(TestImages.png(1), count: 1)
    #expect(
      found.results.map(\.fileID) == [ids[1].bytes] && found.summary.problem == ""
        && found.summary.encoder != "")
    #expect(try await daemon.series(SeriesFilter(text: "wombat")).count == 1)
  }

  private var schema: String {
    IndexSchema.name(
      Coding(model: first.core.resources.models.model.id, encoder: encoder.id), .builtIn)
  }

  /// Opens the checkpoint as a thief of the site's key would.
  private func opened() throws -> (catalogue: [UInt8], objects: [ObjectID]) {
    let (manifest, files) = try #require(
      try IndexFolder(path: folder.path("index"), site: "main").read(
        schema: schema, keys: TestImages.keys()))
    let words = try (0..<(manifest.texts?.pages ?? 0)).flatMap {
      try files[files.count - 1].open().read(page: $0)
    }
    return try (
      (0..<manifest.cataloguePages).flatMap(files[0].open().read(page:)) + words,
      zip(manifest.segments, files.dropFirst()).flatMap {
        try StoredSegment($0, in: $1).segment.runs.map(\.object)
      }
    )
  }

  @Test(arguments: [true, false])
  func anErasureLeavesNothingAndNeitherItNorARestartFetchesTheIndex(isWhole: Bool) async throws {
    try await fillSegment()
    let segment = try files(".segment")[0]
    let object = try await first.site.view(of: ids[0]).id
    // FTS5 omits the letters that a term shares with the one before. The rest must be long,
    // because the catalogue has thousands of random letters.
    let traces = [ids[0].bytes, object.bytes, Array("etzalcoat".utf8)]
    _ = try await first.user.host.purge(through: 0)
    let before = try opened()
    #expect(traces.allSatisfy { before.catalogue.contains($0) } && before.objects.contains(object))
    for trace in traces[..<2] { #expect(try folder.files(containing: trace) == []) }
    try await first.network.erase([ids[0].bytes])
    let catalogue = try files(".catalogue")
    _ =
      try await isWhole
      ? first.user.host.purge(through: 1) : first.user.host.purge(erasuresOf: ["main"])
    #expect(try (files(".catalogue") == catalogue) != isWhole)
    for trace in traces[..<2] { #expect(try folder.files(containing: trace) == []) }
    let after = try opened()
    for (name, trace) in zip(["file id", "object id", "word"], traces) {
      let offset = after.catalogue.firstRange(of: trace)?.lowerBound
      #expect(offset == nil, "the \(name) is in the catalogue at byte \(offset ?? 0)")
    }
    #expect(!after.objects.contains(object))
    #expect(try files().count == 6 && !files().contains(segment))
    #expect(try files(".words").count == (isWhole ? 1 : 0))
    let second = try restarted()
    try await expectSecondPicture(at: second)
    #expect(try await second.series().count == 66 && listings == 1)
    await second.core.originals.index.saving?.value
  }

  @Test func anErasureWritesOnlyThePagesAndRecordsThatHadThePatient() async throws {
    _ = try await first.user.host.purge(through: 0)
    let late = try await first.store(TestImages.png(2), labels: ["report": "An axolotl."])
    _ = try await first.series()
    try await first.store(TestImages.png(3), labels: ["report": "A numbat."])
    try await first.site.label(.file(ids[1]), [Label(key: "grade", value: "high")])
    _ = try await first.series()
    let object = try await first.site.view(of: late).id
    #expect(try folder.files(containing: object.bytes).count == 1)
    try await first.network.erase([late.bytes])
    _ = try await first.user.host.purge(erasuresOf: ["main"])
    for trace in [late.bytes, object.bytes] { #expect(try folder.files(containing: trace) == []) }
    let before = try files(".catalogue").map(folder.read)
    _ = try await first.user.host.purge(erasuresOf: ["north"])
    #expect(try files(".catalogue").map(folder.read) == before)
    let second = try restarted()
    try await expectSecondPicture(at: second)
    for (word, count) in [("axolotl", 0), ("numbat", 1), ("high", 1), ("quetzalcoatl", 1)] {
      #expect(try await second.series(SeriesFilter(text: word)).count == count, "\(word)")
    }
    #expect(try await second.series().count == 3 && listings == 1)
    await second.core.originals.index.saving?.value
  }

  @Test func theWordsOfAnErasedPatientDoNotReturnWithTheNextCheckpoint() async throws {
    _ = try await first.user.host.purge(through: 0)
    try await first.network.erase([ids[0].bytes])
    _ = try await first.user.host.purge(erasuresOf: ["main"])
    await first.core.originals.index.saving?.value
    try await first.core.originals.index.snapshot.index.save(
      at: ObjectChanges(), keys: TestImages.keys())
    let saved = try opened().catalogue
    #expect(try files(".words").count == 1 && !saved.contains(Array("etzalcoat".utf8)))
  }

  @Test func aRemovalOutlastsARestartBeforeAndAfterTheNextCheckpoint() async throws {
    try await fillSegment()
    _ = try await first.user.host.purge(through: 0)
    let object = try await first.site.view(of: ids[0]).id
    try await first.remove(ids[0])
    var daemon = first
    for node in ["mu-2", "mu-3"] {
      _ = try await daemon.series()
      await daemon.core.originals.index.saving?.value
      daemon = try restarted(as: node)
      try await expectSecondPicture(at: daemon)
      #expect(try await daemon.core.originals.index.snapshot.index.pictures(of: object) == [])
      await daemon.core.originals.index.saving?.value
      try Runtime.disk.remove(folder.path("index/manifest"))
    }
    #expect(listings == 1)
  }

  @Test func aCheckpointEndsWithAGrantThatItHasUsed() async throws {
    let name = KeyID(.image(CollectionName(site: "north", name: "research")), 1)
    let granted = KeyRing(keys: [name: SecretBytes(Array(0..<32))])
    var file = FileEntry()
    file.site = "north"
    file.collection = "research"
    var progress = IndexProgress()
    progress.noteGrant(of: file, in: granted)
    let saved = try JSONDecoder().decode(IndexProgress.self, from: JSONEncoder().encode(progress))
    #expect([granted, KeyRing(keys: [:])].map(saved.hasOpenedMore) == [false, true])
  }

  @Test(arguments: ["manifest", ".catalogue", ".segment", ".words"])
  func aDamagedCheckpointIsFetchedAgain(file: String) async throws {
    _ = try await first.user.host.purge(through: 0)
    let name = try #require(try files(file).first)
    var bytes = try folder.read(name)
    bytes.spoil()
    try folder.write(name, bytes)
    try await expectSecondPicture(at: restarted())
    #expect(listings == 2)
  }

  /// The index needs no migration (docs/reference/compatibility.md).
  @Test func aCheckpointOfAnotherVersionIsFetchedAgain() async throws {
    _ = try await first.user.host.purge(through: 0)
    let saved = IndexFolder(path: folder.path("index"), site: "main")
    let (manifest, files) = try #require(try saved.read(schema: schema, keys: TestImages.keys()))
    // The name of a schema begins with its version.
    try saved.write(manifest, with: files, schema: "1" + schema, keys: TestImages.keys())
    try await expectSecondPicture(at: restarted())
    #expect(listings == 2)
  }

  @Test func aFolderThatIsDeletedUnderTheDaemonCostsOnlyTime() async throws {
    try await fillSegment()
    try await expectSecondPicture(at: first)
    try Runtime.disk.removeTree(folder.path("index"))
    try await expectSecondPicture(at: first)
    #expect(listings == 2)
  }

  @Test func onAFullDiskPicturesStayInMemoryAndAPurgeDropsTheCheckpoint() async throws {
    _ = try await first.user.host.purge(through: 0)
    let disk = FillableDisk()
    disk.isFull = true
    try await Runtime(disk: disk).run {
      let index = await first.core.originals.index.snapshot.index
      var picture = try await index.pictures(of: first.site.view(of: ids[0]).id)[0]
      let store = PictureStore(
        in: IndexFolder(path: folder.path("other"), site: "main"), damage: IndexDamage())
      let own = picture
      for _ in 0...PictureSegment.capacity {
        #expect(store.insert([picture]))
        picture.object = ObjectID(marking: Runtime.entropy.bytes(16))
      }
      #expect(store.pictures(of: own.object) == [own])
      let saved = SavedIndex(
        path: folder.path("index"), site: "main", logger: first.core.resources.logger)
      try await saved.purge(
        index, at: ObjectChanges(position: ChangePosition(index: 1)), keys: TestImages.keys())
    }
    #expect(try files() == [])
    try await expectSecondPicture(at: first)
  }
}
