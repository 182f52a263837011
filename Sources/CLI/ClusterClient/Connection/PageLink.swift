import Base
import Messages
import RPC
import SiteMessages
import Terminal

/// A one-time link to the web page that logs a browser in as the person.
package struct PageLink {
  private let reply: LoginLink

  package var url: String { printable(reply.link) }

  /// Asks the web server for a one-time login link. The link opens the results of `search`, or the
  /// page's library of stored cases if `search` is nil.
  package init(_ cluster: ClusterConnection, search: QueryImagesHeader? = nil) async throws {
    reply = try await cluster.remote(.web).stream(
      WebServerMethods.makeLink, MakeLinkRequest(search: search),
      during: "making a link to the page"
    ) { try await $0.receiveOnly() }
  }

  /// Prints the link and how long it is valid. Starts no browser, because other users of the
  /// machine can read a program's arguments.
  package func show(on output: Output) {
    output.print(url)
    output.remark("open this link within \(reply.validSeconds / 60) minutes; it works once")
    output.emit([
      "type": "page", "link": .string(reply.link), "valid_seconds": JSONValue(reply.validSeconds),
    ])
  }
}
