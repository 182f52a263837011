/// What a participant writes to the standard input of `sfmedir-trainer`.
///
/// The first request is `setup`. Jobs follow, one at a time. A job is answered by any number of
/// `progress` replies, and then by its result or `failed`. To cancel a job, kill the process.
public enum TrainerRequest: TrainerMessage {
  /// Answered by `ready`, or by `failed` and the end of the process.
  case setup(TrainerSetup)
  /// A job that reads the folder again. Other jobs use the pictures that the last `scan` found, and
  /// scan only if there was none. Answered by `scanned`.
  case scan
  /// Leaves out pictures from the next job on, and replaces the previous list. Not answered.
  /// - Parameter files: values of ``PictureIdentity/file``.
  case exclude(files: [String])
  /// A job that counts the pictures. With the bytes of terms, it also checks their recipes. Without
  /// terms, every label is a class. Answered by `checked`.
  case check(terms: [UInt8]?)
  /// A job that decides on the veto. The bulk is the common parameters. Answered by `judged`.
  case judge(TrainerRound)
  /// A job that trains a round. The bulk is the common parameters. Answered by `trained`. If it is
  /// repeated, also after a kill, it gives the same update.
  case train(TrainerRound)
  /// A job that measures a model. The bulk is the model file. Answered by `evaluated`.
  case evaluate
  /// Halts this and later jobs within a batch, until `resume`. A training writes a checkpoint
  /// first. A job that halts sends `paused`.
  case pause
  case resume

  public static let maximumHeaderBytes = 16 << 20
}

/// What a trainer may use. It confines itself to that before it reads a picture.
public struct TrainerSetup: Codable, Sendable, Equatable {
  /// Where the label of a picture comes from.
  public enum LabelSource: Codable, Sendable, Equatable {
    /// `manifest.csv` if it exists, otherwise the first folder of the picture's path.
    case folder
    /// A DICOM attribute.
    case attribute(group: UInt16, element: UInt16)
    /// A list of paths or DICOM identifiers with labels, in the folder of pictures.
    case csv(file: String)
  }

  /// The folder of pictures.
  public var pictures: String
  public var labels: LabelSource
  /// The class for a label. Other labels are taken as names of classes.
  public var classOfLabel: [String: String]
  /// An existing folder for the trainer alone. It gets a subfolder with the name of each campaign.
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

/// An order, as far as the trainer needs it.
public struct TrainerRound: Codable, Sendable, Equatable {
  /// The bytes of the terms.
  public var terms: [UInt8]
  /// The participant's seed for the campaign.
  public var seed: UInt64
  /// The number of the order. It rises through failed and rolled-back rounds.
  public var number: Int
  /// The index of the stage.
  public var stage: Int
  /// The number of rounds that were applied in the stage. In a closing order these are all.
  public var position: Int

  public init(terms: [UInt8], seed: UInt64, number: Int, stage: Int, position: Int) {
    self.terms = terms
    self.seed = seed
    self.number = number
    self.stage = stage
    self.position = position
  }
}
