/// A message that `sfmedir-trainer` writes to its standard output, for the participant's daemon.
///
/// The trainer parses untrusted pictures, so the daemon must not rely on the ranges of the numbers.
public enum TrainerReply: TrainerMessage {
  /// The trainer process has restricted its own access to the system, and accepts jobs. `missing`
  /// names the restrictions that this Linux kernel does not support.
  case ready(missing: [String])
  /// The trainer process reports the progress of its running job, about once a second.
  case progress(TrainerProgress)
  /// The trainer process has halted its job, as the request `pause` has asked. A job that trains
  /// has written its checkpoint.
  case paused
  case scanned([PictureIdentity])
  case checked(PictureReport)
  case judged(Judgement)
  /// The trainer process has finished a round of federated training. The raw bytes after the
  /// message are the trained parameters minus those with which the round began. This change is not
  /// yet scaled down to the round's limit.
  case trained(TrainedRound)
  case evaluated(SiteFigures)
  /// The job of the trainer process has failed. The reason names no picture and no patient.
  case failed(reason: String)

  public static let maximumHeaderBytes = 64 << 20
}

/// The identifiers of a training picture. With them, the participant's daemon asks the owner's
/// daemon whether the patient has objected or has an erased file, so that training must leave the
/// picture out.
public struct PictureIdentity: Codable, Sendable, Equatable {
  /// The SHA-256 of the picture's file in hexadecimal.
  public var file: String
  /// The ids of the picture's patient, as far as they are known: the value in the column `group` of
  /// the training folder's manifest.csv, and the DICOM Patient ID.
  public var patients: [String]
  /// The picture's DICOM SOP Instance UID, or an empty string if it has none.
  public var instance: String

  public init(file: String, patients: [String], instance: String) {
    self.file = file
    self.patients = patients
    self.instance = instance
  }
}

/// The progress of a job in the trainer process.
public struct TrainerProgress: Codable, Sendable, Equatable {
  /// The kind of work that the trainer is doing.
  public enum Activity: String, Codable, Sendable {
    case reading, measuring, training
  }

  public var activity: Activity
  /// The amount of finished work, counted in pictures or in training steps.
  public var done: Int
  public var total: Int

  public init(_ activity: Activity, done: Int, total: Int) {
    self.activity = activity
    self.done = done
    self.total = total
  }
}

/// A summary of the pictures that a site has for training: counts by class, problems and speed.
public struct PictureReport: Codable, Sendable, Equatable {
  public var classes: [String] = []
  /// The number of a site's training pictures in each of the ``classes``. Pictures that the site
  /// keeps out of training, to judge models with, do not count.
  public var training: [Int] = []
  public var heldOut: [Int] = []
  /// The number of a site's pictures that have the same pixels as an earlier one. Training does not
  /// leave them out.
  public var duplicates = 0
  /// The number of a site's pictures that training leaves out because they have no label, or a
  /// label that is none of the classes to learn.
  public var unlabelled = 0
  /// The number of a site's pictures that training leaves out because their patient has objected or
  /// has an erased file.
  public var excluded = 0
  public var unreadable = 0
  /// The paths of up to ten unreadable files. They may name patients, so they must not be logged.
  public var firstUnreadable: [String] = []
  /// The site's estimated training speed in epochs per hour: one value for each stage of the
  /// campaign or, without a campaign, one for the default settings. The list is empty if the site
  /// cannot train (``obstacle``).
  public var epochsPerHour: [Double] = []
  /// The reason why the site cannot train, or nil if it can.
  public var obstacle: String?
  /// Whether the site's training pictures are mostly of one class: that class has more than half of
  /// them, and every other class has less than a tenth.
  public var hasOneClass = false

  public init() {}
}

/// A participant's verdict on the model that a campaign has trained so far. It says whether the
/// participant objects because the model has become worse, and has the retrieval quality on the
/// pictures that the site keeps out of training.
public struct Judgement: Codable, Sendable, Equatable {
  public var objects = false
  /// The number of pictures that a site has used as queries to judge a model. It keeps these
  /// pictures out of training. The number is 0 if the site cannot measure retrieval.
  public var queries = 0
  /// The sum of the average precisions of the queries with which a site has judged a model. The
  /// queries are pictures that the site keeps out of training.
  public var precisionSum = 0.0
  /// The number of queries whose retrieval was also measured under an adversarial attack. This is
  /// done only for the final model of a stage of training; otherwise the number is 0.
  public var attackedQueries = 0
  public var attackedPrecisionSum = 0.0
  /// The number of the site's training pictures in each class, in the order of the campaign's
  /// classes.
  public var pictures: [Int] = []
  /// The measurements, by name, from which a participant has decided whether to object to a model,
  /// such as the model's mean average precision and its drop against earlier models. They go into
  /// the site's log.
  public var figures: [String: Double] = [:]

  public init() {}
}

/// The figures of one round of training at a site.
public struct TrainedRound: Codable, Sendable, Equatable {
  /// The number of the site's training pictures in each class, in the order of the campaign's
  /// classes. Their sum, up to the campaign's cap, is the weight of the site's result in the
  /// round's mean.
  public var pictures: [Int]
  public var steps: Int
  /// The mean training loss over the steps of the round.
  public var loss: Double
  /// The SHA-256 of each file that the site trains on, in hexadecimal.
  public var files: [String] = []

  public init(pictures: [Int], steps: Int, loss: Double) {
    self.pictures = pictures
    self.steps = steps
    self.loss = loss
  }
}

/// A model's retrieval quality at one site, as mAP@100: the site's held-out pictures are queried
/// among its other pictures.
public struct SiteFigures: Codable, Sendable, Equatable {
  public var queries = 0
  public var database = 0
  public var clean = 0.0
  public var attackedQueries = 0
  /// The mean average precision of the first 100 results (mAP@100) when an adversarial attack moves
  /// each query towards another class, as in `sfmedir-lab model eval`. Results of the query's true
  /// class count as relevant.
  public var attacked = 0.0
  /// The mean average precision of the first 100 results (mAP@100) that chance gives, measured with
  /// shuffled hash codes.
  public var chance = 0.0

  public init() {}
}
