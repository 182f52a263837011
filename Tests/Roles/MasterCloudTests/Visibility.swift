import Base
import Enrollment
import Messages
import RPC
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// A way in which a user learns of an object.
enum ReadPath: CaseIterable {
  case original, record, search, list, changes, regions, completion
}

extension Channel {
  /// The ways in which this user finds the object.
  func paths(to object: SampleObject) async throws -> [ReadPath] {
    var paths: [ReadPath] = []
    for path in ReadPath.allCases {
      do {
        if try await ids(on: path, object).contains(object.id) { paths.append(path) }
      } catch let error as RPCError where error.reason == .notStored {}
    }
    return paths
  }

  private func ids(on path: ReadPath, _ object: SampleObject) async throws -> [[UInt8]] {
    switch path {
    case .original:
      let found = try await fetch(object.fileID, on: self)
      #expect(found.bytes == object.sealed)
      return [found.record.objectID]
    case .record:
      let request = FetchFilesRequest(fileIDs: [object.fileID], withoutContent: true)
      return try await collect(MasterCloudMethods.fetchFiles, request).flatMap(\.records).map(
        \.objectID)
    case .search:
      let request = SearchCodesRequest(codes: object.record.pictures.compactMap(\.code), count: 100)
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
      let request = CompletionRequest(digits: String(object.fileID.hex.prefix(12)))
      return try await ask(MasterCloudMethods.completeID, request).ids.map { $0.marked(0xB) }
    case .regions:
      let request = FetchRegionsRequest(objectIDs: [object.id])
      return try await collect(MasterCloudMethods.fetchRegions, request).flatMap(\.regions).map(
        \.objectID)
    }
  }
}
