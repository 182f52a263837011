import Messages

extension Remote {
  /// Lists an owner's images page by page.
  package func listFiles(
    _ selection: ListEntriesRequest = ListEntriesRequest(), _ handle: ([FileEntry]) -> Void
  ) async throws {
    var request = selection
    request.limit = 500
    while true {
      let reply = try await call(
        ImageOwnerMethods.listEntries, request, during: "listing the images")
      handle(reply.images)
      // Avoid an endless loop if a reply claims more images but contains none.
      guard reply.more, let last = reply.images.last else { return }
      request.after = last.position
    }
  }
}
