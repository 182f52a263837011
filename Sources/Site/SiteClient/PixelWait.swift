import Base
import Messages
import RPC
import SiteMessages

extension Site {
  /// How long a wait for the check of pixels may last: at a terminal, and in a browser's request.
  private var pixelPatience: Duration { isServer ? .seconds(50) : .hours(1) }
  /// How long such a wait lasts if the owner checks no file meanwhile.
  private static let stallTimeout = Duration.seconds(180)

  /// Asks an owner to check the pixels of the targets first, and waits until it has tried each.
  ///
  /// - Parameter progress: gets the number of series that still wait.
  /// - Returns: false if some series still wait, or if no owner could be asked.
  @discardableResult
  package func awaitPixelCheck(of targets: [SubjectTarget], progress: (UInt64) -> Void = { _ in })
    async throws -> Bool
  {
    let end = Instant.now + pixelPatience
    let parts = stride(from: 0, to: targets.count, by: 200).map {
      Array(targets[$0...].prefix(200))
    }
    for (index, part) in parts.enumerated() {
      let later = UInt64(max(0, targets.count - 200 * (index + 1)))
      var last: [UInt64] = []
      var changedAt = Instant.now
      while true {
        let request = CheckPixelsRequest(targets: part, waitMilliseconds: 2000)
        // A reader may know no owner.
        guard let reply = try? await call(ImageOwnerMethods.checkPixels, request, seconds: 120)
        else {
          try Task.checkCancellation()
          return false
        }
        if reply.waitingSeries == 0 { break }
        progress(reply.waitingSeries + later)
        if exchange(&last, with: [reply.waitingSeries, reply.checkedFiles]) != last {
          changedAt = .now
        }
        guard .now < min(end, changedAt + Self.stallTimeout) else { return false }
      }
    }
    return true
  }

  /// Returns how far an owner has come with the check of pixels, or nil if none answers.
  package func pixelStatus() async -> PixelStatus? {
    try? await call(ImageOwnerMethods.getPixelStatus, Empty(), seconds: 2)
  }
}
