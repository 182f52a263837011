import Messages
import RPC

/// Gives all calls of a command a purpose, which the daemons record.
package struct CommandPurpose: ClientInterceptor {
  private let entry: MetadataEntry

  package init(_ text: String) {
    entry = MetadataEntry(key: Attribution.purposeKey, value: Array(text.utf8))
  }

  package func begins(_ method: String, _ options: inout CallOptions) {
    if !options.metadata.contains(entry) { options.metadata.append(entry) }
  }

  package func ended(
    _ method: String, _ options: CallOptions, _ error: RPCError?, nanoseconds: UInt64
  ) {}
}
