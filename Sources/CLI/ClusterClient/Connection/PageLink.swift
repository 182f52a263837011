import Base
import Messages
import RPC
import Terminal

/// A link that logs one browser in as the person.
package struct PageLink {
  private let reply: LoginLink

  package var url: String { printable(reply.link) }

  /// - Parameter search: what the link shows; nil: the library.
  package init(_ cluster: ClusterConnection, search: QueryImagesHeader? = nil) async throws {
    reply = try await cluster.remote(.web).stream(
      WebServerMethods.makeLink, MakeLinkRequest(search: search),
      during: "making a link to the page"
    ) { try await $0.receiveOnly() }
  }

  /// Starts no browser, because other users of the machine can read a program's arguments.
  package func show(on output: Output) {
    output.print(url)
    output.remark("open this link within \(reply.validSeconds / 60) minutes; it works once")
    output.emit([
      "type": "page", "link": .string(reply.link), "valid_seconds": JSONValue(reply.validSeconds),
    ])
  }
}
