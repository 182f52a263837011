/// What `sfmedir-trainer` writes to its standard output.
///
/// The trainer parses pictures, so the daemon must not rely on the ranges of the numbers.
public enum TrainerReply: TrainerMessage {
  /// - Parameter missing: the protections that this kernel does not offer.
  case ready(missing: [String])
  /// Sent about once a second while a job works.
  case progress(TrainerProgress)
  /// The job has halted. The checkpoint of a training is on disk.
  case paused
  case scanned([PictureIdentity])
  case checked(PictureReport)
  case judged(Judgement)
  /// The bulk is the update: the trained parameters minus the common ones, not clipped.
  case trained(TrainedRound)
  case evaluated(SiteFigures)
  /// The reason names no picture and no patient.
  case failed(reason: String)

  public static let maximumHeaderBytes = 64 << 20
}

/// What the daemon needs to find out whether a picture was withheld or erased.
public struct PictureIdentity: Codable, Sendable, Equatable {
  /// SHA-256 of the file in hexadecimal.
  public var file: String
  /// The group in the manifest and the DICOM Patient ID, as far as they are known.
  public var patients: [String]
  /// The SOP Instance UID, or empty.
  public var instance: String

  public init(file: String, patients: [String], instance: String) {
    self.file = file
    self.patients = patients
    self.instance = instance
  }
}

public struct TrainerProgress: Codable, Sendable, Equatable {
  public enum Activity: String, Codable, Sendable {
    case reading, measuring, training
  }

  public var activity: Activity
  /// Pictures or steps.
  public var done: Int
  public var total: Int

  public init(_ activity: Activity, done: Int, total: Int) {
    self.activity = activity
    self.done = done
    self.total = total
  }
}

/// What a site has to train on.
public struct PictureReport: Codable, Sendable, Equatable {
  public var classes: [String] = []
  /// The number of pictures for each of the ``classes``.
  public var training: [Int] = []
  public var heldOut: [Int] = []
  /// Pictures with the same pixels as an earlier one. They are used.
  public var duplicates = 0
  /// Pictures that are left out because they have no label, or one that is not a class.
  public var unlabelled = 0
  /// Pictures that the daemon has excluded.
  public var excluded = 0
  public var unreadable = 0
  /// Up to ten paths. They may name patients, so they must not be logged.
  public var firstUnreadable: [String] = []
  /// An estimate for each stage of the terms. Without terms, one for the default recipe. Empty if
  /// there is an ``obstacle``.
  public var epochsPerHour: [Double] = []
  /// Why the site cannot train, or nil.
  public var obstacle: String?
  /// Whether one class has half of the training pictures, and no other one has a tenth.
  public var hasOneClass = false

  public init() {}
}

/// A participant's verdict on a common model.
public struct Judgement: Codable, Sendable, Equatable {
  public var objects = false
  /// The number of queried pictures. 0 if the site cannot measure retrieval.
  public var queries = 0
  /// The sum of their average precisions.
  public var precisionSum = 0.0
  /// The same under attack. Only a closing order measures it.
  public var attackedQueries = 0
  public var attackedPrecisionSum = 0.0
  /// The number of training pictures for each class of the terms.
  public var pictures: [Int] = []
  /// The figures behind the verdict, as metadata for the site's log.
  public var figures: [String: Double] = [:]

  public init() {}
}

public struct TrainedRound: Codable, Sendable, Equatable {
  /// The number of training pictures for each class of the terms. Their sum is the weight.
  public var pictures: [Int]
  public var steps: Int
  /// The mean over the steps.
  public var loss: Double

  public init(pictures: [Int], steps: Int, loss: Double) {
    self.pictures = pictures
    self.steps = steps
    self.loss = loss
  }
}

/// mAP@100 of a model: the site's held-out pictures are queried among its other pictures.
public struct SiteFigures: Codable, Sendable, Equatable {
  public var queries = 0
  public var database = 0
  public var clean = 0.0
  public var attackedQueries = 0
  /// Under the targeted attack of `sfmedir-lab model eval`.
  public var attacked = 0.0
  /// With shuffled codes.
  public var chance = 0.0

  public init() {}
}
