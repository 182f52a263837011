/// Why a site's trainer cannot do a job. The descriptions name no picture and no patient.
public enum SiteError: Error, Sendable, Equatable, CustomStringConvertible {
  case badSetup(String)
  case unreadable(what: String, reason: String)
  case badList(name: String, line: Int, reason: String)
  case tooManyFiles
  case tooLittleMemory(neededMiB: Int)
  case badOrder(String)
  case roundsTooLongForOneClass(maximumSteps: Int)
  case tooFewPictures(found: RoundMinimum, needed: RoundMinimum)
  case roundsTooShort(stage: String, neededPictures: Int)
  case nothingToMeasure

  public var description: String {
    switch self {
    case .badSetup(let reason): "[training]: \(reason)"
    case .unreadable(let what, let reason): "cannot read \(what): \(reason)"
    case .badList(let name, let line, let reason): "\(name), line \(line): \(reason)"
    case .tooManyFiles: "the folder of pictures has more than \(SiteFolder.maximumFiles) entries"
    case .tooLittleMemory(let neededMiB):
      "pictures and network need at least \(neededMiB) MiB; raise memory_mib in [training]"
    case .badOrder(let reason): "the order does not fit the terms: \(reason)"
    case .roundsTooLongForOneClass(let maximumSteps):
      "nearly all pictures are of one class; the terms must have local_steps of at most "
        + "\(maximumSteps)"
    case .tooFewPictures(let found, let needed):
      "an update from \(found.pictures) different pictures of \(found.patients) patients would "
        + "reveal them; a round needs \(needed.pictures) pictures of \(needed.patients) patients"
    case .roundsTooShort(let stage, let needed):
      "the rounds of the stage \(stage) are so short that an update would reveal its pictures; "
        + "local_steps times batch must be at least \(needed)"
    case .nothingToMeasure:
      "retrieval cannot be measured: that needs two classes, and pictures that are held out"
    }
  }
}
