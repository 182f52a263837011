import Base
import Enrollment
import ImageCipher
import ImagePipeline
import ImageTestSupport
import Imaging
import Keys
import Messages
import RPC
import Similarity
import TestScheduling
import Testing

@testable import ImageOwner

/// Collections, withheld patients and new keys, with a real master.
@Suite(.calls) struct ResealingTests {
  private let fixture: OwnerFixture
  private let patient = [Label(key: "patient", value: "4711")]

  init() async throws {
    let rules = [
      CollectionRule(label: "ward", value: "closed", collection: "default"),
      CollectionRule(label: "consent", value: "yes", collection: "research"),
    ]
    fixture = try OwnerFixture(network: await .withRealMaster(), rules: rules)
  }

  private func store(_ index: Int, _ labels: [Label] = [], into collection: String = "")
    async throws -> [UInt8]
  {
    try await fixture.store(TestImages.png(index), labels: labels, into: collection).fileID
  }

  private func record(_ id: [UInt8]) async throws -> ObjectRecord {
    let deadline = SystemClock().monotonicNanoseconds() + 300_000_000_000
    return try await fixture.owner.record(
      id, CallContext(method: "test", caller: nil, deadlineNanoseconds: deadline))
  }

  private func original(_ id: [UInt8], keys: KeyRing = TestImages.keys()) async throws -> [UInt8] {
    let stored = try await fixture.network.fetch(#require(FileID(id)))
    let opener = ImageOpener(keys: keys)
    return try opener.file(from: stored.sealed, of: opener.open(stored.record))
  }

  private func remove(_ id: [UInt8]) async throws {
    _ = try await fixture.ask(ImageOwnerMethods.removeImage, RemoveImageRequest(fileID: id))
  }

  private func move(_ id: [UInt8], to collection: String) async -> RPCError? {
    let request = MoveImageRequest(fileID: id, collection: collection)
    return await refusalOf { _ = try await fixture.ask(ImageOwnerMethods.moveImage, request) }
  }

  private func withhold(_ withheld: Bool = true) async throws -> UInt64 {
    let request = WithholdRequest(patient: "4711", withheld: withheld)
    return try await fixture.ask(ImageOwnerMethods.withholdPatient, request).images
  }

  @Test func theUploaderOrElseTheFirstMatchingRuleChoosesTheCollection() async throws {
    let consent = Label(key: "consent", value: "yes")
    let ids = try await [
      store(0, [consent]), store(1, [Label(key: "consent", value: "no")]),
      store(2, [consent, Label(key: "ward", value: "closed")]),
      store(3, [consent], into: "default"),
    ]
    for id in ids {
      #expect(try await record(id).collection == (id == ids[0] ? "research" : "default"))
    }
    for name in ["unknown", "mo-2:research"] {
      #expect(await refusalOf { _ = try await store(4, into: name) }?.reason == .noSuchCollection)
      #expect(await move(ids[0], to: name)?.reason == .noSuchCollection)
    }
    await fixture.stop()
  }

  @Test func uploadingARemovedImageRestoresItWithTheNewTags() async throws {
    let id = try await store(0)
    let before = try await record(id)
    try await remove(id)
    let removed = try await fixture.ask(
      ImageOwnerMethods.listEntries, ListEntriesRequest(removed: true))
    #expect(removed.images.map(\.fileID) == [id])
    #expect(try await store(0, patient, into: "research") == id)
    let after = try await record(id)
    #expect(after.collection == "research" && after.sealedTag == before.sealedTag)
    #expect(try ImageOpener(keys: TestImages.keys()).open(after).tags.labels == patient)
    #expect(try await original(id) == TestImages.png(0))
    await fixture.stop()
  }

  @Test func aWithheldPatientStaysOutOfSharedCollectionsUntilReleased() async throws {
    let stored = try await store(0, patient, into: "research")
    let removed = try await store(1, patient, into: "research")
    let other = try await store(2, into: "research")
    try await remove(removed)
    #expect(try await withhold() == 2)
    let later = try await store(3, patient, into: "research")
    // This upload omits the patient.
    _ = try await store(1, into: "research")
    for (id, index) in [(stored, 0), (removed, 1), (later, 3)] {
      #expect(await move(id, to: "research")?.reason == .patientWithheld)
      let found = try await record(id)
      #expect(found.withheld && found.collection == "default")
      #expect(try await original(id) == TestImages.png(index))
    }
    #expect(try await record(other).collection == "research")
    #expect(try await withhold(false) == 3)
    #expect(try await record(stored).collection == "default")
    #expect(await move(stored, to: "research") == nil)
    #expect(try await record(stored).collection == "research")
    await fixture.stop()
  }

  @Test func rewrappedImagesEmbeddingsAndCodesNeedOnlyTheNewKeys() async throws {
    var ids = try await [store(0), store(1, into: "research")]
    let encoder = try TestEncoder.model()
    let owner = fixture.restarted(with: try TestImages.model(), encoder: encoder)
    #expect(try await owner.recode() == (2, 0))
    try await remove(ids[1])
    try await fixture.network.publish(
      TestImages.keys(imageVersions: 2, indexVersions: 2, older: .closed))
    // The owner learns of the new keys from the refusal of this upload.
    ids.append(try await store(2))
    #expect(try await fixture.owner.rewrap() == 2)
    #expect(await fixture.network.keyUsage()?.filter { $0.records > 0 } == [])
    _ = try await fixture.ask(ImageOwnerMethods.restoreImage, RemoveImageRequest(fileID: ids[1]))
    let keys = TestImages.keys(imageVersions: 2, indexVersions: 2, older: .retired)
    let model = try TestImages.model()
    for (index, id) in ids.enumerated() {
      let (found, file) = (try await record(id), TestImages.png(index))
      let image = try ImageDecoder.decode(file).image
      #expect(try await original(id, keys: keys) == file)
      let masker = CodeMasker(codeSpace: model.codeSpace, keys: keys)
      #expect(
        try found.pictures[0].code?.code
          == masker.current(model.description(of: image).code).code)
      if index == 2 { continue }
      let place = SealedDescriptor.Place(
        fileID: try #require(FileID(id)), frame: 0, encoder: encoder.id)
      let picture = found.pictures[0]
      for (sealed, part) in [
        (picture.sealedRegions, SealedDescriptor.Part.regions),
        (picture.sealedEmbedding, .embedding),
      ] {
        _ = try DescriptorOpener(keys).open(
          sealed, part, of: place, owner: "mo-1", collection: found.collection)
      }
    }
    await fixture.stop()
  }
}
