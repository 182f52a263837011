import Base
import Enrollment
import Messages
import RPC
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// A way in which a user learns of an image.
enum ReadPath: CaseIterable {
  case original, record, search, list, changes, regions, completion
}

extension TestImage {
  /// A small image with regions.
  init(_ seed: UInt64, in collection: String = "default") {
    self.init(seed: seed, bytes: 100)
    record.collection = collection
    record.pictures[0].embed(SeededEntropy(seed: seed))
  }

  var id: [UInt8] { record.objectID }
  var removal: DeleteImageRequest { DeleteImageRequest(objectID: id) }

  /// A request that replaces this record by a changed one with another wrapped key.
  func resealing(_ change: (inout ObjectRecord) -> Void = { _ in }) -> ResealImageRequest {
    var new = record
    change(&new)
    new.wrappedDataKey = sha256(new.encoded())
    return ResealImageRequest(record: new, previousDigest: record.revision)
  }
}

extension Channel {
  /// The ways in which this user finds the image.
  func paths(to image: TestImage) async throws -> [ReadPath] {
    var paths: [ReadPath] = []
    for path in ReadPath.allCases {
      do {
        if try await ids(on: path, image).contains(image.id) { paths.append(path) }
      } catch let error as RPCError where error.reason == .notStored {}
    }
    return paths
  }

  private func ids(on path: ReadPath, _ image: TestImage) async throws -> [[UInt8]] {
    switch path {
    case .original:
      let found = try await fetch(image.id, on: self)
      #expect(found.bytes == image.sealed)
      return [found.record.objectID]
    case .record:
      let request = FetchFilesRequest(objectIDs: [image.id], withoutImage: true)
      return try await collect(MasterCloudMethods.fetchFiles, request).flatMap(\.records).map(
        \.objectID)
    case .search:
      let request = SearchCodesRequest(codes: image.record.pictures.compactMap(\.code), count: 100)
      return try await collect(MasterCloudMethods.searchCodes, request).compactMap(
        \.record?.objectID)
    case .list:
      // The flag is for owners and must reveal nothing to a user.
      return try await ask(MasterCloudMethods.listFiles, ListFilesRequest(removed: true)).records
        .map(\.objectID)
    case .changes:
      return try await collect(MasterCloudMethods.streamChanges, StreamChangesRequest()).flatMap(
        \.changes
      ).map(\.objectID)
    case .completion:
      let request = CompletionRequest(digits: String(image.id.hex.prefix(12)))
      return try await ask(MasterCloudMethods.completeID, request).objectIDs
    case .regions:
      let request = FetchRegionsRequest(objectIDs: [image.id])
      return try await collect(MasterCloudMethods.fetchRegions, request).flatMap(\.regions).map(
        \.objectID)
    }
  }
}
