(* Evaluates the rule on the graphs of graphs.py. A graph gives a result only if it satisfies the hypotheses of
   [replicas_agree], so the vectors also show that those can be met. *)
Require Import Arith Bool Lia List.
Require Import Executable Agreement.
Import ListNotations.

(* Finds a block's parents in a table that is indexed by round, author and twin. *)
Definition lookup table b : list block := nth (twin b) (nth (author b) (nth (round_of b - 1) table []) []) [].

Section Vectors.
Context {E : epoch}.

Fixpoint is_well_formed dag :=
  match dag with
  | [] => true
  | b :: older => forallb (fun p => member p older) (parents b) && is_well_formed older
  end.

Definition never_equivocates dag a := forallb (fun b => length (filter (in_slot (round_of b) a) dag) <=? 1) dag.

Definition meets_hypotheses dag :=
  (0 <? leaders_per_round) && is_well_formed dag
  && forallb (fun b => (round_of b <=? 1) || is_quorum (at_round (round_of b - 1) (parents b))) dag
  && forallb (fun p =>
       let correct := filter (never_equivocates dag) p in
       forallb (existsb (fun a => existsb (Nat.eqb a) correct)) quorums) quorums.

Lemma is_well_formed_sound blocks dag : is_well_formed dag = true -> incl dag blocks -> is_dag blocks dag.
Proof.
  induction dag; [constructor|]. intros (all & ?)%andb_prop []%incl_cons_inv. rewrite forallb_forall in all.
  constructor; auto. intros p ?. now apply member_spec, all.
Qed.

Lemma never_equivocates_sound dag a r : never_equivocates dag a = true -> length (filter (in_slot r a) dag) <= 1.
Proof.
  unfold never_equivocates. rewrite forallb_forall. intro all.
  destruct (filter (in_slot r a) dag) as [|b rest] eqn:slot; [auto|]. pose proof (in_eq b rest) as found.
  rewrite <- slot in *. apply filter_In in found as (? & (_ & <-)%in_slot_spec). now apply Nat.leb_le, all.
Qed.

Theorem meets_hypotheses_sound dag : meets_hypotheses dag = true -> hypotheses dag /\ is_dag dag dag.
Proof.
  unfold meets_hypotheses. rewrite !andb_true_iff, !forallb_forall, Nat.ltb_lt. intros (((? & formed) & linked) & shared).
  pose proof (is_well_formed_sound dag dag formed (incl_refl _)) as valid. repeat split; [lia| | | |assumption].
  - intros r p q all%shared. rewrite forallb_forall in all.
    intros (a & ? & (? & []%filter_In & <-%Nat.eqb_eq)%existsb_exists)%all%existsb_exists.
    eauto using never_equivocates_sound.
  - intros b [?%Nat.leb_le|]%linked%orb_prop ?; [lia|assumption].
  - apply (dag_closed _ _ valid).
Qed.

(* The decisions after each insertion, the last first. *)
Fixpoint trace slots dag := match dag with [] => [] | _ :: older => decide dag 0 slots :: trace slots older end.

Definition vector slots dag := if meets_hypotheses dag then rev (trace slots dag) else [].
End Vectors.
