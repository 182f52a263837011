import Cases
import Messages
import SiteMessages
import Terminal

/// The result of an upload for one file: stored, already there, skipped, failed or not tried. Each
/// file inside a ZIP or similar archive has its own outcome.
package struct UploadOutcome: Sendable {
  package enum Result: Sendable {
    case stored(StoreReply)
    /// The owner had the file already, so it was not sent.
    case alreadyStored(StoreReply)
    /// The file was not sent, because another file of the same upload has the same bytes and is
    /// stored.
    case duplicate(of: String)
    /// The file was found in a folder and skipped for its format, such as a program or a DICOMDIR.
    case noPicture(String)
    case failed(CommandFailure)
    /// The upload stopped before this file, or was cancelled before the owner answered.
    case notTried
  }

  package let item: UploadItem
  package let result: Result

  /// The owner's reply if the file is stored now, by this upload or an earlier one; otherwise nil.
  package var stored: StoreReply? {
    switch result {
    case .stored(let reply), .alreadyStored(let reply): reply.verdict.isKept ? reply : nil
    case .duplicate, .noPicture, .failed, .notTried: nil
    }
  }

  var hasFailed: Bool {
    if case .failed = result { true } else { false }
  }
}

extension UploadItem {
  /// Returns the outcome of a file that is no picture: a failure if the person named it directly.
  func skipped(_ why: String) -> UploadOutcome.Result {
    isNamed ? refused(why, advice: FolderRule.advice) : .noPicture(why)
  }

  func refused(_ why: String, advice: String) -> UploadOutcome.Result {
    .failed(.noPicture(path, why, advice: "it was not stored; \(advice)"))
  }

  func failed(_ error: any Error) -> UploadOutcome.Result {
    var failure = CommandFailure(error, during: "storing \(printable(path))")
    if failure.isUndecodablePicture { failure.advice = "it was not stored; \(FolderRule.advice)" }
    return .failed(failure)
  }
}
