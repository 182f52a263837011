import Base
import Cases
import Messages
import RPC
import SiteMessages

/// Shows what is painted out or held back, and decides about it (docs/use/review.md).
package struct Review: Sendable {
  let site: Site

  /// The time for one call. A decision about a device can reach thousands of series.
  private static let seconds = 1800

  /// Returns the groups of pictures, each with at most so many samples, and the diagnoses.
  package func overview(samples: UInt32 = 0) async throws -> ReviewReply {
    try await ask(ImageOwnerMethods.listReviewGroups, ReviewLimit(limit: samples))
  }

  /// Returns one page of the pictures of a device, a series or a file.
  package func pictures(
    of id: [UInt8], reason: ReviewReason = .unspecified, after: [UInt8] = [], limit: UInt32 = 0
  ) async throws -> ReviewReply {
    var selection = ReviewSelection(reason: reason, after: after, limit: limit)
    if ReviewScope(of: id) == .device { selection.deviceID = id } else { selection.id = id }
    return try await ask(ImageOwnerMethods.listReviewPictures, selection)
  }

  /// Returns the latest decisions, the latest first.
  package func history(limit: UInt32) async throws -> [ReviewEvent] {
    try await ask(ImageOwnerMethods.listReviewEvents, ReviewLimit(limit: limit)).events
  }

  /// Makes a change as the site's command. It returns when the change is in force.
  package func decide(_ change: ReviewChange) async throws -> ReviewReply {
    try await ask(
      ImageOwnerMethods.decideReview, ReviewRequest(change: change, command: site.command.bytes))
  }

  /// Returns the id of the device, series or file that begins with these digits.
  package func id(beginning digits: String) async throws -> [UInt8] {
    guard let prefix = IDPrefix(digits), let scope = ReviewScope(of: prefix.first) else {
      throw RPCError(.invalidArgument, "give 12 to 32 digits of a device, a series or a file")
    }
    if let whole = prefix.whole { return whole }
    let id =
      scope == .device
      ? try await overview().groups.map(\.deviceID).first(where: prefix.matches)
      : try await site.patients.id(beginning: digits)
    guard let id else { throw RPCError(.notStored, "there is no \(scope.name) \(prefix.digits)") }
    return id
  }

  private func ask<Request>(_ method: Method<Request, ReviewReply>, _ request: Request) async throws
    -> ReviewReply
  {
    let parts = try await site.replies(to: method, request, seconds: Self.seconds)
    guard var whole = parts.last else { throw RPCError(.internalError, "the answer is missing") }
    whole.groups = parts.flatMap(\.groups)
    whole.diagnoses = parts.flatMap(\.diagnoses)
    whole.pictures = parts.flatMap(\.pictures)
    whole.events = parts.flatMap(\.events)
    return whole
  }
}

extension Site {
  package var review: Review { Review(site: self) }
}
