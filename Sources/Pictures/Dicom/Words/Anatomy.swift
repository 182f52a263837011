/// The words that descriptions and diagnoses have in common. None is mainly a name of people.
extension Lexicon {
  /// The words that deny what follows or precedes them.
  package static let denials = Lexicon([
    """
    no non not none without wo out neg negative ohne kein keine keiner nicht sans pas sin senza sem
    zonder geen bez utan uden без нет не 无 未见 非 なし 無し 없음
    """
  ])

  package static let connectives = """
    and or of the in on at to for from by with wi wwo plus minus only after before pre post und oder
    mit nach vor der die des am im avec et ou de du la le les apres avant con y del el di della dopo
    com da do dos met en van на по от до после 和 及 与 伴 の
    """

  package static let places = """
    left right both bilateral bilat unilateral upper lower middle mid inner outer medial lateral lat
    anterior posterior ant superior inferior sup inf proximal distal prox dist dorsal ventral palmar
    plantar volar cranial caudal central peripheral apical basal deep superficial internal external
    whole total partial entire lt rt links rechts li re linke linker linken rechte rechter rechten
    beidseits bds beide oben unten gauche droit droite izquierdo izquierda izq derecho derecha
    destro destra dx sx sinistro sinistra esquerdo esquerda direito direita linkerzijde
    лев прав верхн нижн средн передн задн слева справа 左 右 双 两 上 下 中 前 后 左侧 右侧 双侧 両側 좌측 우측 양측
    """

  package static let anatomy = """
    abdomen abdominal abd abdo acetabulum acetabular achilles acl acromioclavicular adnexa adnexal
    adrenal airway alveolar anal ankle anus aorta aortic appendix arch arm artery arteries arterial
    articular atrium atrial axilla axillary basilar biceps bile biliary bladder blood body bone bony
    bowel brachial brain brainstem breast bronchus bronchi bronchial bursa calcaneus calcaneal calf
    callosum canal capsule cardiac carotid carpal cartilage cava cecum caecum cerebellum cerebellar
    cerebral cervical cervix chest clavicle coccyx cochlea collateral colon colonic colorectal cord
    cornea coronary corpus cortex cortical cranium cruciate csf cuff diaphragm disc disk duct ductal
    duodenum duodenal dura dural ear elbow endometrium endometrial esophagus esophageal oesophagus
    oesophageal extremity extremities eye face facial feet femur femoral fetal fetus fibula fibular
    finger foot foramen forearm forefoot fossa frontal fundus gallbladder gastric gland glenoid
    groin hand head heart heel hepatic hilum hilar hindfoot hip hippocampus hippocampal humerus
    humeral ileum iliac inguinal intestine intestinal intracranial jaw jejunum joint kidney knee
    labrum labral larynx laryngeal lcl leg ligament limb lingula liver lobe lobar lumbar lumbosacral
    lung lymph lymphatic malleolus malleolar mammary mandible marrow mastoid maxilla maxillary mca
    mcl mediastinum mediastinal meniscus menisci meniscal mesenteric metacarpal metatarsal mitral
    mouth muscle muscular myocardium myocardial nasal nasopharynx neck nerve neural nipple node nose
    occipital optic oral orbit orbital oropharynx osseous ovary ovaries ovarian pancreas pancreatic
    parathyroid parietal parotid patella patellar pcl pel pelv pelvis pelvic penis pericardium
    pericardial peritoneum peritoneal petrous phalanx pharynx pituitary placenta pleura pleural
    plexus pons popliteal portal prostate prostatic pulmonary radius radial rectum rectal renal
    retina retinal retroperitoneal rib ribs rotator sacrum sacral sacroiliac salivary scaphoid
    scapula scrotum sella septum septal shaft shoulder sigmoid sinus sinuses skeleton skeletal skin
    skull soft spinal spine spleen splenic sternum stomach subclavian supraspinatus talus temporal
    tendon testis testicular thalamus thigh thoracic thoracolumbar thorax thumb thymus thyroid tibia
    tibial tissue toe toes tongue tonsil tooth teeth trachea tract trunk ulna ulnar ureter urethra
    urinary uterus uterine vagina valve vascular vein venous ventricle ventricular vertebra
    vertebrae vertebral vessel wall wrist
    kopf schädel schaedel hirn gehirn hals nnh hws bws lws wirbelsäule wirbel lunge herz brust mamma
    bauch oberbauch unterbauch becken leber niere nieren nebenniere milz pankreas magen darm blase
    prostata schulter oberarm unterarm ellenbogen handgelenk daumen hüfte huefte oberschenkel
    unterschenkel knie kniegelenk sprunggelenk osg fuß bein knochen weichteil gelenk ganzkörper
    meniskus innenmeniskus außenmeniskus kreuzband bandscheibe schilddrüse lymphknoten rippe
    tête crâne cerveau cérébrale cou rachis lombaire poumon pulmonaire coeur sein foie rein bassin
    épaule coude poignet hanche genou cheville pied os ménisque
    cabeza cráneo cerebro cuello columna tórax pulmón pulmonar corazón mama hígado riñón hombro codo
    muñeca cadera rodilla tobillo pie hueso menisco
    encefalo cranio collo torace polmone polmonare addome fegato spalla ginocchio caviglia mammella
    joelho ombro quadril pulmão fígado abdome coluna hoofd hersenen buik bekken schouder heup
    голов головн мозг ше грудн клетк легк сердц брюшн полост живот печен почк таз позвоночник
    поясничн шейн отдел колен коленн сустав плеч бедр кост молочн желез мениск желудк предстательн
    头 头部 头颅 颅脑 脑 颈 颈部 颈椎 胸 胸部 胸椎 肺 肺部 肺叶 叶 心脏 腹 腹部 盆腔 肝 肝脏 肾 胰腺 胃 腰椎 膝 关节 肩 髋 骨
    乳腺 前列腺 甲状腺 半月板 软组织 纵隔 结肠 直肠 頭部 頸部 頚椎 脳 骨盤 腎 関節 乳房 縦隔
    뇌 두부 흉부 복부 골반 폐 간 무릎 어깨 척추 유방
    """
}
