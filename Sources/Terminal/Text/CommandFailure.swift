import Base
import RPC

extension ExitStatus {
  /// The exit code for a failed call; docs/command-line.md lists them.
  init(_ code: StatusCode) {
    switch code {
    case .ok: self = .success
    case .invalidArgument, .outOfRange, .alreadyExists: self = .badInput
    case .notFound: self = .notFound
    case .unavailable, .failedPrecondition: self = .unavailable
    case .deadlineExceeded, .resourceExhausted, .aborted, .cancelled: self = .temporary
    case .permissionDenied, .unauthenticated: self = .notPermitted
    case .dataLoss: self = .inputOutput
    case .unknown, .unimplemented, .internalError: self = .internalError
    }
  }
}

/// Why a command failed: a message, advice, and the exit code.
package struct CommandFailure: Error, Equatable, Sendable, CustomStringConvertible {
  package var message: String
  /// Empty if there is no advice.
  package var advice: String
  package var status: ExitStatus
  /// A stable name for programs: a gRPC status name, or one of this tool's own.
  package var code: String
  /// The reason name of a failed call, for example "UndecodableImage"; otherwise empty.
  package var reason = ""

  package init(_ status: ExitStatus, _ message: String, advice: String = "", code: String? = nil) {
    self.status = status
    self.message = message
    self.advice = advice
    self.code = code ?? Self.name(of: status)
  }

  /// - Parameter action: What failed, as a clause: "storing scan.dcm".
  package init(_ error: RPCError, during action: String) {
    message = "\(action): \(error.message)"
    advice = Self.advice(for: error)
    // Retrying does not help: the image stays too large.
    status = error.reason == "ImageTooLarge" ? .badInput : ExitStatus(error.code)
    code = error.code.description
    reason = error.reason
  }

  /// No daemon accepted the call or answered in time, so the next call would time out as well.
  package var isUnanswered: Bool {
    status == .unavailable || code == StatusCode.deadlineExceeded.description
  }

  /// The failure for a file that is not an image, with the same reason as a daemon's refusal.
  package static func notAnImage(_ path: String, _ why: String, advice: String) -> CommandFailure {
    var failure = CommandFailure(.badInput, "\(printable(path)): \(why)", advice: advice)
    failure.reason = "NotAnImage"
    return failure
  }

  /// The file contains no image, as opposed to a damaged or unsupported one.
  package var isNoImage: Bool { reason == "NotAnImage" }
  /// The file contains an image that cannot be decoded.
  package var isUndecodableImage: Bool { reason == "UndecodableImage" }

  /// Adds the members that describe a failed item to its JSON line.
  package func add(to line: inout JSONObject) {
    line["error"] = .string(message)
    line["advice"] = .string(advice)
    line["code"] = .string(code)
    line["reason"] = .string(reason)
  }

  /// Converts any error that can end a command.
  package init(_ error: any Error, during action: String = "") {
    switch error {
    case let error as CommandFailure: self = error
    case let error as RPCError: self.init(error, during: action.isEmpty ? "the call" : action)
    case let error as FileError:
      self.init(
        error.exitStatus, action.isEmpty ? error.description : "\(action): \(error.description)",
        advice: error.advice)
    case let error as any RPCErrorConvertible:
      self.init(error.rpcError, during: action.isEmpty ? "the call" : action)
    case is CancellationError: self.init(.interrupted, "interrupted")
    default:
      self.init(.internalError, action.isEmpty ? "\(error)" : "\(action): \(error)")
    }
  }

  package var description: String { advice.isEmpty ? message : "\(message) (\(advice))" }

  package static func name(of status: ExitStatus) -> String {
    switch status {
    case .success: "OK"
    case .someFailed: "SOME_FAILED"
    case .usage: "USAGE"
    case .badInput: "BAD_INPUT"
    case .notFound: "FILE_NOT_FOUND"
    case .unavailable: "UNAVAILABLE"
    case .internalError: "INTERNAL"
    case .inputOutput: "INPUT_OUTPUT"
    case .temporary: "TEMPORARY"
    case .notPermitted: "NOT_PERMITTED"
    case .configuration: "CONFIGURATION"
    case .interrupted: "INTERRUPTED"
    }
  }

  private static let trustAdvice = [
    "Revoked": "an officer adds the member again with 'sfmedir member add'",
    "OtherSite": "check image_owner and image_user in the configuration, or ask that site",
    "NoSuchMember": "'sfmedir member list' lists the members",
    "NameTaken": "'sfmedir member show NAME' shows its key",
    "SeveralPatients": "name the study by its UID instead; 'sfmedir ls --uids' shows it",
    "UnusableFilter": "--text finds plain words; 'sfmedir help ls' describes the filters",
    "NoSuchSeries": "'sfmedir ls --uids' shows the UIDs of series",
    "CatalogueBehind": "wait until 'sfmedir status' shows a complete index, and try again",
    "NotRemovable": "'sfmedir ls' and 'sfmedir ls --removed' list this owner's images",
    "NoSuchCampaign": "'sfmedir campaign status' lists the campaigns",
    "CampaignExists": "change 'name' in the terms",
    "CampaignEnded": "a new campaign can begin with its model",
    "TooManyCampaigns": "stop a campaign, or archive one (cluster/runbooks/campaign-halted.md)",
    "CampaignNotSaved": "see cluster/runbooks/campaign-halted.md",
    "CampaignUnreadable": "see cluster/runbooks/campaign-halted.md",
    "NoResult": "'sfmedir campaign status NAME' shows the rounds",
    "UnknownModel": "", "NoSitePictures": "", "FewerClasses": "", "ModelFileLost": "",
    "NoPreviousModel": "", "NotCurrent": "", "RegistryFull": "", "SpaceRetired": "",
    "NotAdmitted": "train it further, or for a code space of its own",
    "InvalidModel": "tell an officer, and compare the versions of the programs",
    "TooManySpaces": "see 'sfmedir model retire --help'",
    "SpaceIsCurrent": "activate a model of another code space first",
    "SpaceInUse": "'sfmedir model status' shows the progress",
    "NoSuchKey": "'sfmedir keys list' lists the keys",
    "NoSuchCollection":
      "'sfmedir grant list' lists the collections; officers add them with 'sfmedir collection add'",
    "DefaultCollection":
      "use 'sfmedir collection add' and 'collection move', then grant that collection",
    "KeyIsCurrent": "run 'sfmedir keys rotate' and 'sfmedir keys rewrap --wait' first",
    "KeyInUse": "run 'sfmedir keys rewrap --wait' first",
    "TooManyVersions": "see 'sfmedir keys --help'", "TooManyKeys": "", "NeverRotated": "",
    "SuccessionPending": "'sfmedir keys list' shows the authorities",
    "PatientWithheld": "'sfmedir study release' ends this, if the patient agrees",
  ]

  /// What the user can do about a failed call.
  package static func advice(for error: RPCError) -> String {
    if let advice = trustAdvice[error.isCallerRevoked ? "Revoked" : error.reason] { return advice }
    switch error.reason {
    case "NotEnoughShadows":
      return "too many slaves are down; 'sfmedir status' lists them. Start them and try again"
    case "ImageTooLarge":
      return "'maximum_image_bytes' in the daemons' configuration sets the limit"
    case "NoSuchHead": return "'sfmedir status' lists what the search has learned from labels"
    case "PacsFailed":
      return "see the log of the PACS, and its [[pacs]] in the gateway's pacs.toml"
    case "PacsDiffers":
      return "delete this instance in the PACS, check that it stores objects unchanged, and retry"
    case "QuotaExceeded":
      return "removed images count until they are erased; 'sfmedir quota set' raises the quota"
    case "NotEnoughDomains":
      return
        "too few hosts, racks or zones have slaves that accept shadows; see 'sfmedir node list'"
    case "NotEnoughSlaves", "DiskNearlyFull":
      return
        "too few slaves accept shadows; 'sfmedir status' shows why. 'spare_slaves' may be too high"
    default: break
    }
    switch error.code {
    case .unavailable, .failedPrecondition:
      return "check 'sfmedir status', start the daemons that are down, and run the command again"
    case .deadlineExceeded:
      return "run the command again, or allow more time with --timeout"
    case .resourceExhausted, .aborted:
      return "wait a moment, then run the command again"
    case .permissionDenied:
      return "'sfmedir login' shows your roles; an officer of your site decides about them"
    case .unauthenticated:
      return
        "the certificates do not match; check 'cluster', the addresses and the identity in "
        + "the configuration"
    case .notFound: return "'sfmedir ls --all --files' lists the stored images"
    case .dataLoss: return "check the daemons' logs before you try again"
    case .unknown, .internalError: return "the called daemon's log has the details"
    case .unimplemented:
      return "client and daemons have different versions; upgrade them together"
    case .ok, .cancelled, .invalidArgument, .outOfRange, .alreadyExists: return ""
    }
  }
}
