/// A message that a participant's daemon writes to the standard input of `sfmedir-trainer`.
///
/// The first request is `setup`. Jobs follow, one at a time. A job is answered by any number of
/// `progress` replies, and then by its result or `failed`. To cancel a job, kill the process.
public enum TrainerRequest: TrainerMessage {
  /// Gives the trainer process its folders and limits, to which it then restricts itself. The
  /// trainer replies `ready`, or replies `failed` and exits.
  case setup(TrainerSetup)
  /// Asks the trainer process to read the site's folder of pictures again. The reply is `scanned`.
  /// Other jobs use the pictures that the last scan has found, and scan only if there was none.
  case scan
  /// Tells the trainer process to leave out the pictures of these files from its next job on.
  /// `files` has their SHA-256 in hexadecimal, and replaces the previous list. There is no reply.
  case exclude(files: [String])
  /// Asks the trainer process to count the site's pictures by class. The reply is `checked`. If
  /// `terms` has the JSON file of a campaign's terms, the trainer also checks the training settings
  /// in it. If `terms` is nil, every label is a class.
  case check(terms: [UInt8]?)
  /// Asks the trainer process whether the site objects to the campaign's present model, because it
  /// retrieves worse than earlier ones. The raw bytes after the message are the model's parameters.
  /// The reply is `judged`.
  case judge(TrainerRound)
  /// Asks the trainer process to train for one round of a campaign. The raw bytes after the message
  /// are the parameters to start from. The reply is `trained`. A repeated request gives the same
  /// result, even if the process was killed in between.
  case train(TrainerRound)
  /// Asks the trainer process to measure a model's retrieval quality. The raw bytes after the
  /// message are the model file. The reply is `evaluated`.
  case evaluate
  /// Asks the trainer process to halt its running job within one batch, and later jobs too, until
  /// the request `resume`. A job that trains writes a checkpoint first. A job that halts sends
  /// `paused`.
  case pause
  case resume

  public static let maximumHeaderBytes = 16 << 20
}

/// The folders, cores and memory that a trainer process may use. The trainer confines itself to
/// them before it reads a picture.
public struct TrainerSetup: Codable, Sendable, Equatable {
  /// Where the label of a picture comes from.
  public enum LabelSource: Codable, Sendable, Equatable {
    /// Labels come from `manifest.csv` if it exists, otherwise from the first folder of the
    /// picture's path.
    case folder
    /// The label is the text of the DICOM attribute with this tag.
    case attribute(group: UInt16, element: UInt16)
    /// Labels come from a CSV file in the folder of pictures, which lists paths or DICOM
    /// identifiers with their labels.
    case csv(file: String)
  }

  /// The numbers of cores that a trainer can be given.
  public static let coreRange: ClosedRange<Int> = 1...64

  /// The path of the folder with the site's training pictures.
  public var pictures: String
  public var labels: LabelSource
  /// A map from the site's labels to the names of classes. A label without an entry is taken as the
  /// name of a class.
  public var classOfLabel: [String: String]
  /// The path of an existing folder that only the trainer process uses. It gets a subfolder with
  /// the name of each campaign.
  public var workFolder: String
  public var cores: Int
  public var memoryMiB: Int

  public init(
    pictures: String, labels: LabelSource = .folder, classOfLabel: [String: String] = [:],
    workFolder: String, cores: Int, memoryMiB: Int
  ) {
    self.pictures = pictures
    self.labels = labels
    self.classOfLabel = classOfLabel
    self.workFolder = workFolder
    self.cores = cores
    self.memoryMiB = memoryMiB
  }
}

/// What the trainer process must know about one round of a campaign: the JSON file that defines the
/// campaign (its terms), a random seed, and how far the training has come.
public struct TrainerRound: Codable, Sendable, Equatable {
  /// The bytes of the campaign's terms: the JSON file that says what the sites train together, and
  /// under which rules.
  public var terms: [UInt8]
  /// The participant's random seed for its training in this campaign.
  public var seed: UInt64
  /// The serial number that the coordinator has given this round of the campaign. Rounds that
  /// failed or were taken back count too.
  public var number: Int
  /// The index, from 0, of the current stage of training. A campaign runs a list of stages, each a
  /// number of rounds with the same training settings.
  public var stage: Int
  /// The number of rounds whose results have been applied to the model in the current stage of
  /// training. It equals the stage's number of rounds when the participants only judge the stage's
  /// final model.
  public var position: Int

  public init(terms: [UInt8], seed: UInt64, number: Int, stage: Int, position: Int) {
    self.terms = terms
    self.seed = seed
    self.number = number
    self.stage = stage
    self.position = position
  }
}
