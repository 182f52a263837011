import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

/// Patients, studies, series and files.
@Suite(.calls, .teardown) struct LevelTests {
  private let fixture: UserFixture

  init() throws { fixture = try UserFixture() }

  @Test func anIDMeansExactlyItsLevel() async throws {
    let old = try await fixture.store(
      slices: 1...5, patient: 1, [.studyUID: "1.8", .studyDate: "20200101"])
    let large = try await fixture.store(slices: 6...8, patient: 1, [.studyDate: "20240101"])
    let small = try await fixture.store(
      slices: 9...9, patient: 1, [.seriesUID: "1.7", .studyDate: "20240101"])
    let other = try await fixture.store(slices: 10...10, patient: 2).lineage
    let cases: [(id: [UInt8], studies: UInt64, series: UInt64, files: UInt64, central: FileID)] = [
      (large.lineage.patient.bytes, 2, 3, 9, large.fileIDs[1]),
      (large.lineage.study.bytes, 1, 2, 4, large.fileIDs[1]),
      (small.lineage.series.bytes, 1, 1, 1, small.fileIDs[0]),
      (old.fileIDs[4].bytes, 1, 1, 5, old.fileIDs[4]),
    ]
    for (id, studies, series, files, central) in cases {
      let counts = SubjectCounts(patients: 1, studies: studies, series: series, files: files)
      #expect(try await fixture.listing(.init(ids: [id, id])).listed == counts)
      #expect(try await fixture.listing(.init(filter: .init(ids: [id]))).listed == counts)
      #expect(try await fixture.frame(.id(id)).bytes == fixture.frame(.id(central.bytes)).bytes)
      let (summary, results) = try await fixture.search([]) { $0.stored = .id(id) }
      #expect(summary.fileID == central.bytes)
      #expect(
        results.map { [$0.patientID, $0.studyID, $0.seriesID] } == [other.subjects.map(\.bytes)])
      let within = QueryImagesHeader(count: 9, everySeries: true, filter: .init(ids: [id]))
      #expect(try await fixture.found(within, file: scan(0, patient: 9)).count == series)
      let headers = GetHeadersRequest(fileIDs: [id], wholeSeries: true)
      #expect(try await fixture.headers(headers).count == files)
    }
    let unknown = (0..<1000).map { _ in SeriesID(marking: SystemEntropy().bytes(16)).bytes }
    for ids in [unknown, [[1]]] { #expect(try await fixture.series(.init(ids: ids)).isEmpty) }
    #expect(await refusalOf { _ = try await fixture.frame(.id(unknown[0])) }?.reason == .notStored)
  }

  @Test(arguments: [[1...3], [3...3, 1...1, 2...2]])
  func theNarrowestLabelAppliesHoweverFilesAreGrouped(groups: [ClosedRange<Int>]) async throws {
    for group in groups { try await fixture.store(slices: group, patient: 1) }
    let central = try #require(try await fixture.series().first?.central)
    let levels: [([UInt8], KeyValuePairs<String, String>)] = [
      (central.patientID, ["smoker": "yes"]), (central.studyID, ["diagnosis": "unclear"]),
      (central.seriesID, ["diagnosis": "normal"]),
      (central.fileID, ["diagnosis": "bleed", "diagnosis": "cyst"]),
    ]
    for (id, labels) in levels {
      try await fixture.site.label(#require(Subject(id)), .init(labels))
    }

    let items = try await fixture.items(.init(withFiles: true)).items
    #expect(
      items[0].series?.labels.map { "\($0.level.name) \($0.value)" } == [
        "series normal", "patient yes", "file bleed", "file cyst", "study unclear",
      ])
    let normal = "diagnosis=normal smoker=yes"
    #expect(
      items.compactMap(\.file?.metadata?.labels.text) == [
        normal, "diagnosis=bleed diagnosis=cyst smoker=yes", normal,
      ])
    for file in items.compactMap(\.file) {
      #expect(try await file.metadata == fixture.get(file.fileID).header.metadata)
      #expect(file.seriesID == central.seriesID && file.patientID == central.patientID)
    }
    for (value, count) in [("normal", 1), ("bleed", 1), ("cyst", 1), ("unclear", 0)] {
      #expect(try await fixture.series(.init(labels: .init(["diagnosis": value]))).count == count)
    }
    try await fixture.remove(#require(FileID(central.fileID)))
    #expect(try await fixture.series(.init(text: "bleed")).isEmpty)
    #expect(try await fixture.series().map(\.central?.seriesID) == [central.seriesID])
  }

  @Test func aSliceWithoutAPictureIsFoundAndCanStandForItsSeries() async throws {
    let object = try await fixture.store(slices: 1...40, patient: 1)
    let number = try #require(
      (0..<19).first { !object.record.pictures.map(\.file).contains(UInt32($0)) })
    let id = object.fileIDs[number].bytes
    try await fixture.store(scan(number + 1, patient: 2))
    let first = try await fixture.search(scan(number + 1, patient: 1)).results.first
    #expect(first?.fileID == id && first?.slice == UInt64(number + 1))
    #expect(
      try await fixture.headers(.init(fileIDs: object.fileIDs.map(\.bytes)))
        == object.fileIDs.map(\.bytes))
    try await fixture.site.change(RowName(.object, object.record.objectID), .remove) {
      $0.facts.removed = (0..<40).filter { $0 != number }
    }
    #expect(try await fixture.series(.init(patients: ["ID-1"])).map(\.central?.fileID) == [id])
  }
}
