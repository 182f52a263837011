import Messages
import RPC

/// An interceptor that adds the text of `--purpose` to all calls of a command. The daemons record
/// that text in their audit journals.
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
