import Base
import ImageOwner
import ImageTestSupport
import Messages
import RPC
import SiteClient
import SiteMessages
import Testing

extension OwnerFixture {
  /// The same owner for a person who may see originals and change data.
  package var reviewer: OwnerFixture {
    get throws { try called(by: [.uploader, .reader], "reviewer") }
  }

  /// The client that the doors use, with a new command.
  package var site: Site {
    get throws {
      let channel = client
      return Site(of: try network.identity(.uploader, "reviewer"), timeouts: .init()) { _ in channel
      }
    }
  }

  /// Makes a decision, and returns its command.
  @discardableResult
  package func decide(_ change: ReviewChange) async throws -> [UInt8] {
    let site = try site
    #expect(try await site.review.decide(change).changed)
    return site.command.bytes
  }

  @discardableResult
  package func decide(_ verdict: ReviewVerdict, diagnosis: String) async throws -> [UInt8] {
    try await decide(ReviewChange(diagnosis: diagnosis, setsVerdict: true, verdict: verdict))
  }

  @discardableResult
  package func decide(_ verdict: ReviewVerdict, _ id: [UInt8], scope: ReviewScope = .unspecified)
    async throws -> [UInt8]
  {
    try await decide(ReviewChange(scope: scope, id: id, setsVerdict: true, verdict: verdict))
  }
}
