import Messages
import RPC
import Terminal

/// Lists images page by page, in the order of their ids.
package struct ImageLister: Sendable {
  private let channel: Channel
  private let method: Method<ListOwnImagesRequest, ListOwnImagesReply>
  private let timeouts: CallTimeouts

  private static let pageImages: UInt32 = 500

  package init(
    _ channel: Channel, timeouts: CallTimeouts,
    method: Method<ListOwnImagesRequest, ListOwnImagesReply> = ImageOwnerMethods.listOwnImages
  ) {
    (self.channel, self.timeouts, self.method) = (channel, timeouts, method)
  }

  package func pages(
    _ selection: ListOwnImagesRequest = ListOwnImagesRequest(),
    _ take: ([OwnImage]) async throws -> Void
  ) async throws {
    var request = selection
    request.limit = Self.pageImages
    while true {
      let reply: ListOwnImagesReply
      do {
        reply = try await RestartPatience.run(timeouts) {
          try await channel.unary(method, request, CallOptions(timeout: timeouts.small))
        }
      } catch {
        throw CommandFailure(error, during: "listing the images")
      }
      try await take(reply.images)
      // Avoid an endless loop if a reply claims more images but contains none.
      guard reply.more, let last = reply.images.last else { return }
      request.after = last.imageID
    }
  }
}
