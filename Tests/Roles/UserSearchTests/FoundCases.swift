import SiteMessages
import UserTestSupport

@testable import UserCore
@testable import UserSearch

extension UserFixture {
  func cases(like file: [UInt8]) async throws -> [FoundCase] {
    let access = core.site.access(seconds: 300)
    let query = try await Query(file: file, QueryImagesHeader(), previewSide: 64, access)
    return try await feature(SearchFeature.self).findCases(like: query, anyKind: true, access).cases
  }
}
