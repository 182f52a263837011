import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import SiteMessages
import Terminal

/// Asks the user's daemon for a frame, as the web server does for a viewer.
struct ViewCommand: ClusterCommand {
  static let configuration = CommandConfiguration(commandName: "view")

  @OptionGroup var connection: ConnectionOptions
  @Flag var thumbnail = false
  @Argument var id: String

  func execute(_ output: Output) async throws -> ExitStatus {
    let request = GetFrameRequest(
      picture: .id([UInt8](hex: id)!), side: 256, withValues: !thumbnail)
    let user = try await connection.site(.imageUser, output)
    try await user.stream(ImageUserMethods.getFrame, request) { call in
      let header = try await call.header()
      var bytes: [UInt8] = []
      try await call.copy(count: header.sizeBytes) { bytes += $0 }
      guard !thumbnail, let display = header.display else { return }
      let width = Int(header.bits) / 8
      let values = stride(from: 0, to: bytes.count, by: width).map { offset in
        let sample = bytes[offset..<offset + width].reversed().reduce(0) { 256 * $0 + Double($1) }
        return sample * Double(bitPattern: display.slope) + Double(bitPattern: display.intercept)
      }
      output.emit(["type": "frame", "values": .array(values.map { JSONValue(Int($0.rounded())) })])
    }
    return .success
  }
}
